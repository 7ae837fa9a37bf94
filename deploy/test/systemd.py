"""The Debian package on a machine that systemd-nspawn boots. The machine shares the sandbox's network."""

import os
import shlex
from pathlib import Path

from cluster import Suite, Writer, check_restore, recorded_backups
from commands import attempt, edit, manual, replaced, retry, run, start, wait_until

SETTINGS = Path("/machine/etc/tinykv")
# Each unit, with the name of its configuration file and data directory.
UNITS = {"tinykv-scheduler": "scheduler", "tinykv-server": "store"}
SERVICES = " ".join(UNITS)
RETRY_TIMER = "tinykv-backup-retry.timer"


def inside(script: str) -> str:
    enter = 'nsenter --all --target "$(pgrep --oldest --exact systemd)" env PATH=/usr/sbin:/usr/bin'
    return f"{enter} bash -euo pipefail -c {shlex.quote(script)}"


def machine(script: str) -> str:
    return run(inside(script))


def show(unit: str, name: str) -> str:
    return machine(f"systemctl show --value --property {name} {unit}")


def boot() -> None:
    flags = "--register=no --keep-unit --resolv-conf=off --link-journal=no --console=pipe --bind-ro=/shared/dist"
    start("nspawn", f"env SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1 systemd-nspawn --boot --directory=/machine {flags}")
    retry(inside("systemctl is-system-running"))


def install() -> None:
    command = replaced(manual("start/install", "apt install ./"), "amd64", run("dpkg --print-architecture"))
    machine(f"cd /shared/dist; {command}")
    assert all(show(unit, "ActiveState") == "inactive" for unit in (*UNITS, "tinykv-backup.timer"))
    edit(SETTINGS / "scheduler.toml", "max-replicas = 3", "max-replicas = 1")
    machine(manual("operate/deploy", "systemctl enable --now"))
    retry("curl --fail --silent http://127.0.0.1:20180/ready")


def first_start() -> None:
    run("echo node >/machine/etc/hostname; systemctl --root=/machine mask apt-daily{,-upgrade}.timer")
    boot()
    print("   ", machine("systemctl --version").splitlines()[0])
    install()


def restart(writer: Writer) -> None:
    for unit in UNITS:
        process = show(unit, "MainPID")
        machine(f"systemctl reload {unit}")
        writer.wait_for_progress()
        assert show(unit, "MainPID") == process
        with writer.outage():
            machine(f"systemctl kill --signal=KILL {unit}")
        assert show(unit, "NRestarts") == "1"
    with writer.outage():
        machine(f"systemctl stop {SERVICES}")
        assert all(show(unit, "Result") == "success" for unit in UNITS)
        # systemd also counts death by SIGTERM as a success.
        for unit in UNITS:
            assert (int(show(unit, "ExecMainCode")), int(show(unit, "ExecMainStatus"))) == (os.CLD_EXITED, 0), unit
        # A store that waits for its scheduler must not block the boot.
        machine("systemctl start tinykv-server; systemctl start tinykv-scheduler")


def check_failure(unit: str, cause: str) -> None:
    wait_until(f"{unit} has failed", lambda: show(unit, "ActiveState") == "failed", seconds=120)
    assert attempt(inside("systemctl is-system-running")).stdout.strip() == "degraded"
    errors = f"journalctl --priority err --unit {unit}"
    wait_until(f"`{errors}` shows the cause", lambda: cause in machine(errors), seconds=10)


def invalid_settings(writer: Writer) -> None:
    for unit, name in UNITS.items():
        with writer.outage():
            edit(SETTINGS / f"{name}.toml", 'level = "info"', 'level = "loud"')
            assert attempt(inside(f"systemctl restart {unit}")).returncode != 0, "the restart reports success"
            check_failure(unit, "loud")
            assert show(unit, "NRestarts") == "0"
            edit(SETTINGS / f"{name}.toml", 'level = "loud"', 'level = "info"')
            machine(f"systemctl restart {unit}")


def permanent_failure(writer: Writer) -> None:
    with writer.outage():
        machine(f"systemctl stop {SERVICES}; chown -R root: /var/lib/tinykv/*; systemctl start --no-block {SERVICES}")
        for unit in reversed(UNITS):
            check_failure(unit, "Permission denied")
        machine("chown -R tinykv: /var/lib/tinykv")
        assert "Permission denied" in machine(manual("operate/deploy", "reset-failed"))
        machine("systemctl is-system-running")


def rebuild_scheduler(writer: Writer) -> None:
    """Root runs the recovery, and the service must be able to use its result."""
    with writer.outage():
        machine("systemctl stop tinykv-scheduler; rm -r /var/lib/tinykv/scheduler")
        machine("tinykv-ctl scheduler recover --data-dir /var/lib/tinykv/scheduler 127.0.0.1:20180")
        machine("systemctl start tinykv-scheduler")


def reboot(writer: Writer, while_off: str = "") -> None:
    with writer.outage():
        run("kill -RTMIN+4 $(pgrep --oldest --exact systemd)")
        retry("! pgrep --runstates D,R,S --exact systemd-nspawn")
        run(while_off)
        boot()


def backup_starts() -> int:
    return machine("journalctl --unit tinykv-backup").count("Starting tinykv-backup.service")


def check_backup_retries() -> None:
    """Expects a destination that the service cannot write to."""
    edit(SETTINGS / "backup.env", "BACKUP_KEEP=14", "BACKUP_KEEP=many")
    assert attempt(inside("systemctl start tinykv-backup"), seconds=60).returncode != 0
    assert show(RETRY_TIMER, "ActiveState") == "inactive", "invalid flags are retried"
    edit(SETTINGS / "backup.env", "BACKUP_KEEP=many", "BACKUP_KEEP=14")

    faster = f"/run/systemd/system/{RETRY_TIMER}.d"
    machine(f"mkdir {faster}; printf '[Timer]\nOnActiveSec=\nOnActiveSec=2\nAccuracySec=1\n' >{faster}/test.conf")
    machine("systemctl daemon-reload; systemctl reset-failed")
    before = backup_starts()
    assert attempt(inside("systemctl start tinykv-backup"), seconds=60).returncode != 0
    wait_until("the retries end", lambda: "repeated too quickly" in machine("journalctl --unit tinykv-backup"), 60)
    assert backup_starts() - before == 4
    wait_until("the timer stops", lambda: show(RETRY_TIMER, "ActiveState") == "inactive", 10)
    machine(f"rm -r {faster}; systemctl daemon-reload; systemctl reset-failed")


def check_stopped_backup(writer: Writer) -> None:
    """The frozen scheduler keeps the backup running."""
    with writer.outage():
        machine("systemctl kill --signal=STOP tinykv-scheduler; systemctl start --no-block tinykv-backup")
        wait_until("the backup runs", lambda: show("tinykv-backup", "SubState") == "start", 30)
        machine("systemctl stop tinykv-backup; systemctl kill --signal=CONT tinykv-scheduler")
    assert show(RETRY_TIMER, "ActiveState") == "inactive", "a stopped backup is retried"


def backup(writer: Writer) -> None:
    page = "operate/scheduled-backups"
    assert recorded_backups() == []
    machine(replaced(manual(page, "share/tinykv/backup.env"), "/usr/local/", "/usr/"))
    machine(manual(page, "sudo tinykv backup-key"))
    edit(SETTINGS / "backup.env", ' --json"', ' --json --key-file /etc/tinykv/backup.key"')
    check_stopped_backup(writer)
    edit(SETTINGS / "backup.env", "=/var/lib/tinykv-backup", "=/srv/backups")
    check_backup_retries()

    # After a mistake, a manual start does not wait for the pending retry, and cancels it.
    assert attempt(inside("systemctl start tinykv-backup"), seconds=60).returncode != 0
    wait_until("a retry is pending", lambda: show(RETRY_TIMER, "ActiveState") == "active", 10)
    edit(SETTINGS / "backup.env", "=/srv/backups", "=/var/lib/tinykv-backup")
    run(inside(manual(page, "systemctl start")), seconds=60)
    assert recorded_backups() == [("cluster", "scheduled")]
    assert show(RETRY_TIMER, "ActiveState") == "inactive"
    assert "02:00:00 UTC" in machine("TZ=UTC systemctl list-timers tinykv-backup.timer")

    # The timer catches up on a night in which the machine was off.
    writer.wait_for_progress()
    expected = writer.acknowledged.copy()
    reboot(writer, while_off="touch -d '2 days ago' /machine/var/lib/systemd/timers/stamp-tinykv-backup.timer")
    wait_until("the timer's backup ends", lambda: "Finished" in machine("journalctl --boot --unit tinykv-backup"))
    # Retries must not displace the older backups.
    machine("for _ in {1..21}; do systemctl reset-failed tinykv-backup; systemctl start tinykv-backup; done")
    check_restore(f"/machine/var/lib/tinykv-backup/chain-000001 --backup 2 --key-file {SETTINGS}/backup.key", expected)


def package(writer: Writer) -> None:
    """An upgrade restarts nothing. A purge stops the services, and keeps the data."""
    processes = [show(unit, "MainPID") for unit in UNITS]
    machine("dpkg --install /shared/dist/*.deb")
    assert [show(unit, "MainPID") for unit in UNITS] == processes
    with writer.outage():
        machine("dpkg --purge tinykv")
        assert machine("systemctl list-units --no-legend 'tinykv-*'; find /etc/systemd -name 'tinykv-*'") == ""
        install()


SUITE = Suite(
    first_start,
    {
        "restart": restart,
        "invalid-settings": invalid_settings,
        "permanent-failure": permanent_failure,
        "rebuild-scheduler": rebuild_scheduler,
        "backup": backup,
        "package": package,
    },
    diagnosis=inside("systemctl --failed; journalctl"),
)
