"""The gateway itself: its load, settings, notifications and standby pair."""

from typing import Final

from gateway.common.problems.findings import WARNING
from gateway.common.problems.problem import Diagnosis, Link, Problem
from gateway.common.problems.rows.parts import SETTLE_S, note, surveyed, to_setting, warning
from gateway.common.status.health import FAILING

GATEWAY_OVERLOADED: Final = Problem(
    name="gateway_overloaded",
    summary="the gateway is overloaded: the processor is too slow for {process}",
    quiet_s=60,
    message="the gateway is overloaded: the processor is too slow for {process}; {load}. {outcome}",
    step="{fix}, or use a faster or a second gateway",
    general_step="reduce the load that the message names, or use a faster or a second gateway",
    begins="senders have waited for the broker for three and a half minutes, or the process of inputs or of an output "
    "is busy all the time and falls short. Devices that only send their buffers do not count. See "
    "[what a board can carry](boards.md#the-processor)",
    ends="when the process keeps up again",
    recovery="the gateway is no longer overloaded",
    link=Link("Show the sources", "/sources", "Reduce that load, or use a faster or a second gateway."),
)
GATEWAY_WAS_DOWN: Final = Problem(
    name="gateway_was_down",
    message="the gateway was down for {duration} from {since}, so values of sources such as {example} may be missing",
    step="read the gaps in `forebay report`; check the gateway's power supply and its log",
    ends="15 minutes after the start",
    begins="the gateway starts after over 15 minutes, in which a source or an input was expected to send",
    recovery="the gateway has been running for 15 minutes again",
    link=Link("Show the gaps", "/report#gaps", "Read the gaps. Check the gateway's power supply and its log."),
    guide="what-happens.md#the-gateway-loses-power",
)
SAFE_MODE: Final = surveyed(
    name="safe_mode",
    level=FAILING,
    message="the gateway is in safe mode {cause}",
    step="review the last change, then run: `forebay safe-mode leave`",
    begins="the gateway is in [safe mode](service.md#safe-mode) after repeated crashes",
    ends="by that step",
    link=Link("Open System", "/system", "Review the last change, then leave safe mode.", True),
    diagnosis=Diagnosis("messages for other brokers wait until it ends; see the log for the cause of the crashes"),
)
CARD_ERROR: Final = Problem(
    name="card_error",
    message="the setup file forebay.toml has an error: {cause}",
    step="correct the setup file and reboot; or make the change remotely, then run `forebay config dismiss`",
    begins="a part of the setup file `forebay.toml` was not applied",
    ends="at a boot with a corrected setup file, or by that step",
    recovery="the setup file no longer has errors",
    link=Link("Open Settings", "/settings", "Correct the setup file and reboot, or make the change here."),
    diagnosis=Diagnosis("that part of the setup file is not applied"),
)
SETTINGS_NOT_APPLIED: Final = Problem(
    name="settings_not_applied",
    message="{cause}",
    step="correct the setting with `forebay config set KEY=VALUE`; `forebay config dismiss` accepts an undone change",
    ends="when the setting is corrected",
    begins="a change was [undone at a start](../fix/troubleshoot.md#the-broker-cannot-start), or a listener "
    "or certificate is not in use",
    recovery="the settings are in effect again",
    link=Link("Open Settings", "/settings", "Correct the setting."),
    diagnosis=Diagnosis("the gateway does not run as it was configured"),
    meaning="A change was [undone at a start](../fix/troubleshoot.md#the-broker-cannot-start). Or a listener has "
    "management's port, HTTPS has no usable certificate, or management uses an earlier certificate, password file or "
    "address.",
)
RESTART_PENDING: Final = Problem(
    name="restart_pending",
    delay_s=900,
    message="restart needed for {settings}",
    step="`forebay restart`",
    ends="by that step",
    begins="a changed setting needs a restart",
    recovery="no setting needs a restart any more",
    link=Link("Open System", "/system", "Restart the gateway.", True),
    spares_data=True,
)
NO_VOLUME: Final = Problem(
    name="no_volume",
    delay_s=SETTLE_S,
    message="{cause}",
    step="start the container with --volume NAME:/data",
    ends="by that step",
    begins="a [container's](../install/container.md) data is not on a named volume or a folder of the host",
    diagnosis=Diagnosis("queues, users and settings are stored there", severity=WARNING),
)
LOW_MEMORY: Final = Problem(
    name="low_memory",
    delay_s=SETTLE_S,
    message="{cause}",
    step="start the container with --memory 256m",
    general_step="start the container with a `--memory` that [fits its PLCs and databases](container.md#memory)",
    ends="by that step",
    begins="a [container's](container.md#memory) memory limit is below 192 MiB",
    diagnosis=Diagnosis("the kernel kills the web UI or the broker"),
)
WEBHOOK_FAILS: Final = Problem(
    name="webhook_fails",
    delay_s=SETTLE_S,
    message="the alarm webhook fails ({pending} undelivered): {cause}",
    step="check the receiver and the alarms.webhook* settings, then: `forebay alarms --test`",
    ends="when it accepts a notice, or is removed from the settings",
    begins="the [webhook](monitoring.md#the-webhook) does not accept a notice, or its files cannot be used",
    recovery="the alarm webhook no longer fails",
    link=to_setting("alarms.webhook", "Check the receiver and the settings of the webhook."),
    diagnosis=Diagnosis("{cause}", severity=WARNING),
    spares_data=True,
)
NOTIFICATION_FAILS: Final = Problem(
    name="notification_fails",
    delay_s=300,
    message="the {subject} notification fails: {cause}",
    step="check its server and its settings, then: `forebay alarms --test`",
    ends="when it accepts a message, or is turned off",
    begins="a [mail server, chat service or outside monitor](monitoring.md#notifications) refuses a message or is down",
    recovery="the {subject} notification no longer fails",
    link=Link("Open the notifications", "/notifications", "Check the server and its settings, and send a test."),
    spares_data=True,
)
SYSLOG_FAILS: Final = Problem(
    name="syslog_fails",
    delay_s=SETTLE_S,
    message="nothing reaches the syslog server: {cause}",
    step="check the server and the syslog.* settings",
    ends="when it takes an entry, or is removed from the settings",
    begins="the [syslog server](../advanced/syslog.md) cannot be reached, or its sender cannot start; the health "
    "waits for the alarm",
    recovery="the syslog server no longer fails",
    link=to_setting("syslog.server", "Check the server and the syslog settings."),
    spares_data=True,
)
PAIR_UNPROTECTED: Final = Problem(
    name="pair_unprotected",
    delay_s=15,
    message="the pair is unprotected: {cause}",
    step="wait if a copy is running, or else check the other box and its cables: `forebay pair status`",
    ends="when either box could take over with everything that was acknowledged",
    begins="the other box of a [standby pair](../advanced/pair.md) is absent, has failed, or has no complete copy yet",
    recovery="the pair is protected again",
    link=Link(
        "Show the pair", "/diagnostics", "Wait if a copy is running, or else check the other box and its cables."
    ),
    diagnosis=Diagnosis("if the active box fails now, the other may not continue with its messages", severity=WARNING),
)
PAIR_SPLIT: Final = Problem(
    name="pair_split",
    delay_s=15,
    message="the pair is split: {cause}",
    step="keep both boxes connected, erase neither, and make room if that is lacking: `forebay pair status`",
    ends="when the active box has queued the other's messages",
    begins="both boxes of a [standby pair](../advanced/pair.md) have served apart, and the standby has messages that "
    "the active box lacks",
    recovery="the pair no longer reports a split",
    link=Link(
        "Show the pair", "/diagnostics", "Keep both boxes connected, erase neither, and make room if that is lacking."
    ),
    diagnosis=Diagnosis("both boxes have served, and some messages are only on the standby's disk", severity=WARNING),
)
SURVEY_FAILS: Final = Problem(
    name="survey_fails",
    delay_s=900,
    message="the periodic health survey fails, so gaps and doctor's errors raise no alarm: {cause}",
    step="free some memory, or send the output of `forebay support-bundle` to the developers",
    ends="at the next check that succeeds",
    begins="the [background check](monitoring.md#when-the-gateway-checks) fails; the health waits for the alarm",
    recovery="the periodic health survey works again",
    link=Link("Show the diagnostics", "/diagnostics", "Read the log, and check the free memory."),
)

# Only doctor shows these

INPUT_MEMORY: Final = warning(
    name="input_memory",
    message="{fault}",
    why="the process of a PLC or a database is killed when the memory runs out",
    step="more RAM, or fewer processes: one source can read all tags of a PLC, and one destination can write all "
    "topics",
    meaning="The machine or container has too little RAM for its [inputs](inputs.md) and [outputs](outputs.md).",
)
FLUSH_EVICTIONS: Final = warning(
    name="flush_evictions",
    message="{flush_evicted} early flushes occurred because {flush_max} other connections were already buffering",
    why="the buffered delivery cache is smaller than the number of connections, so few writes are coalesced",
    step="mqtt.buffered-delivery.session-cache-max-size = {wanted}",
    meaning="The write coalescing cache is too small for the connections.",
)
CLOCK_UNSYNCHRONISED: Final = note(
    name="clock_unsynchronised",
    message="the clock of the gateway is not synchronised",
    why="no messages are lost, but downtime during a reboot does not count towards expiry, and Sparkplug timestamps "
    "may be wrong",
    step="an NTP server (systemd-timesyncd or chrony); on a flashed gateway: forebay network set --ntp SERVER",
    meaning="The clock is not synchronised, so the time for which the gateway is switched off will not count towards "
    "any expiry.",
)
UPDATE_PUBLISHERS_UNLOCKED: Final = note(
    name="update_publishers_unlocked",
    message="the signers of updates are not locked",
    why="whoever steals an admin's login or breaks into the broker can add a signer, and replace the system",
    step="forebay update lock",
    meaning="On an appliance, the [signers of updates](../change/update.md#lock-the-signers) are not locked.",
)
