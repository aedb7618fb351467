"""``forebay web``: run the status page as a separate process."""

import typer

from gateway.cli.common.options import ConfigOption, DataDirOption, SetOption, UsageError, settings_from, work_in
lazy from gateway.web.main import run


def web(config: ConfigOption = None, data_dir: DataDirOption = None, sets: SetOption = None) -> None:
    """Serve the status page and metrics for a running broker.

    forebay run does this automatically when http.listen is set.
    """
    settings = settings_from(config, data_dir, None, sets, running=False)
    if settings.sources.folder is not None:
        work_in(settings.sources.folder)
    if not settings.http_listen and not settings.http_listen_tls:
        raise UsageError("http.listen = []: expected an address, such as --set http.listen=127.0.0.1:8080")
    raise typer.Exit(run(settings))
