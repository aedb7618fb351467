"""Convert the tag files of vendors into tags, and account for each line, column and sheet that gives none.

Start with ``tag_import``, which recognises the layout. Each layout's module reports to an ``account.Account``.
"""
