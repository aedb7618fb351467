"""Run systemctl and other system tools."""

import subprocess


def run(*command: str, stdin: str | None = None) -> str:
    """Return the command's output. Raises OSError with its error output."""
    done = subprocess.run(command, input=stdin, capture_output=True, text=True, errors="replace", check=False)
    if done.returncode:
        raise OSError(f"{' '.join(command)}: {' '.join(done.stderr.split()) or f'exit status {done.returncode}'}")
    return done.stdout


def reboot() -> None:
    """Reboot the machine. Raises OSError."""
    run("systemctl", "reboot")
