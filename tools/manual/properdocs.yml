# The manual's site. Its navigation comes from docs/index.md, by way of hooks.py.
site_name: Forebay manual
docs_dir: ../../docs
site_dir: ../../build/manual
use_directory_urls: false # so that the site also works from a folder, without a server
exclude_docs: /screenshots/
theme:
  name: null
  custom_dir: theme # the themes on offer use inline scripts, which the web UI's content security policy forbids
  static_templates: [search.html]
plugins: [search]
hooks: [hooks.py]
markdown_extensions:
  - toc: { permalink: "#", permalink_title: Link to this section }
validation:
  nav: { omitted_files: warn, not_found: warn, absolute_links: warn }
  links: { not_found: warn, anchors: warn, absolute_links: warn, unrecognized_links: warn }
