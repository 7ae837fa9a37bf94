"""The manifests and the CronJob on the cluster of node.py. The clients run on the node, and use the cluster's DNS."""

import json
import os
import secrets
from pathlib import Path
from typing import Any

import node
from cluster import (
    Suite,
    Writer,
    check_json_log,
    check_restore,
    check_status_addresses,
    control,
    incomplete_regions,
    recorded_backups,
    store_id,
)
from commands import attempt, edit, manual, replaced, retry, run, start, stays_true, stop, wait_until

PAGE = "operate/containers"
KUBECTL = "kubectl --namespace tinykv"
SCHEDULERS = [f"tinykv-scheduler-{number}.tinykv-scheduler.tinykv.svc:2379" for number in range(3)]
# Several periods of every probe.
OBSERVATION_SECONDS = 20


def get(name: str) -> Any:
    return json.loads(run(f"{KUBECTL} get {name} --output json"))


def is_ready(pod: str) -> bool:
    conditions = get(f"pod/{pod}")["status"].get("conditions", [])
    return any(it["type"] == "Ready" and it["status"] == "True" for it in conditions)


def may_evict(pod: str) -> bool:
    """Requests an eviction as a dry run."""
    eviction = json.dumps({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}})
    result = attempt(f"kubectl create --raw '/api/v1/namespaces/tinykv/pods/{pod}/eviction?dryRun=All' -f -", eviction)
    assert result.returncode == 0 or "disruption budget" in result.stderr, result.stderr
    return result.returncode == 0


def drain(pod: str) -> str:
    """The command that drains the node as if it ran only this pod."""
    return f"kubectl drain node --delete-emptydir-data --pod-selector statefulset.kubernetes.io/pod-name={pod}"


def wait_for_redundancy() -> None:
    for name in ("tinykv-scheduler", "tinykv-store"):
        run(f"{KUBECTL} rollout status statefulset/{name}")
        retry(f"{KUBECTL} wait --for=jsonpath={{.status.disruptionsAllowed}}=1 poddisruptionbudget/{name}")


def cluster_id(scheduler: str) -> int:
    members = json.loads(run(f"curl --fail --silent --max-time 5 http://{scheduler}/pd/api/v1/members"))
    return int(members["header"]["cluster_id"])


def prepare_interrupted_start() -> Path:
    """Reserves a volume for scheduler 0 as an interrupted first start leaves it. Returns the directory's label."""
    label = Path("/var/lib/volumes/0/scheduler/scheduler.toml")
    label.parent.mkdir()
    label.write_text('kind = "tinykv-scheduler"\nformat = 1\nstate = "creating"\ncluster-id = ""\n')
    run(f"chown -R 10001:10001 {label.parent}")
    run("kubectl patch pv local-0 --patch 'spec: {claimRef: {namespace: tinykv, name: data-tinykv-scheduler-0}}'")
    return label


def first_start() -> None:
    node.start_all()
    label = prepare_interrupted_start()
    os.environ["TINYKV_SCHEDULER"] = ",".join(SCHEDULERS)
    create_namespace, rest = manual(PAGE, "create namespace").split("\n", 1)
    run(create_namespace)
    run("kubectl label namespace tinykv pod-security.kubernetes.io/enforce=restricted")
    run(rest)
    wait_for_redundancy()
    assert 'state = "ready"' in label.read_text()


def settings(_: Writer) -> None:
    check_status_addresses()
    for pod in ("tinykv-scheduler-0", "tinykv-store-0"):
        check_json_log(run(f"{KUBECTL} logs {pod}"))
    assert "sized for the memory limit" in run(f"{KUBECTL} logs tinykv-store-0")
    # Nothing enforces the policy here. It must admit the members, the guards and the backup.
    policy = get("networkpolicy/tinykv")["spec"]
    assert policy["policyTypes"] == ["Ingress"] and {"from": [{"podSelector": {}}]} in policy["ingress"]
    run("kubectl create namespace monitoring")
    run(manual(PAGE, "label namespace"))


def dashboard(_: Writer) -> None:
    for number in range(3):
        command = replaced(manual(PAGE, "port-forward"), "scheduler-0", f"scheduler-{number}")
        forward = start("port-forward", command)
        retry("curl --fail --silent --output /dev/null http://127.0.0.1:2379/")
        status = json.loads(run("curl --fail --silent 'http://127.0.0.1:2379/status?forward'"))
        assert len(status["cluster"]["stores"]) == 3
        stop(forward)


def member_uids() -> set[str]:
    return {it["metadata"]["uid"] for it in get("pods --selector statefulset.kubernetes.io/pod-name")["items"]}


def rolling_restart(_: Writer) -> None:
    before = member_uids()
    run(manual(PAGE, "rollout restart"), seconds=900)
    assert len(member_uids() - before) == 6
    wait_for_redundancy()


def rollout_with_a_store_down(_: Writer) -> None:
    """Kubernetes' own rollout would replace store 2 at once. The script waits, also after it is interrupted."""
    others = {get(f"pod/tinykv-store-{number}")["metadata"]["uid"] for number in (1, 2)}
    run(f"kubectl cordon node; {KUBECTL} delete pod tinykv-store-0")
    # The guards' pods do not change, which they could not on a cordoned node.
    setting = f"{KUBECTL} set env statefulset/tinykv-store ROLLOUT={secrets.token_hex(4)}"
    rollout = start("rollout", f"deploy/kubernetes/roll-out.sh tinykv {setting}")
    wait_until("the change is made", lambda: "ROLLOUT" in run(f"{KUBECTL} get statefulset/tinykv-store --output json"))
    stays_true("the rollout waits", lambda: rollout.poll() is None and others <= member_uids(), 2 * OBSERVATION_SECONDS)
    stop(rollout)
    stays_true("the interrupted rollout replaces no pod", lambda: others <= member_uids(), OBSERVATION_SECONDS)
    run("kubectl uncordon node")
    run("deploy/kubernetes/roll-out.sh tinykv", seconds=900)
    assert not others & member_uids()
    wait_for_redundancy()


def drain_during_repair(writer: Writer) -> None:
    """Replaces a store. The repair is paused at first, to last as long as with real data."""
    old = store_id("tinykv-store-1.")
    run("tinykv-ctl scheduler set repair off")
    run(replaced(manual(PAGE, "data-tinykv-store-1"), "remove 3", f"remove {old}"))
    wait_until("the new store has registered", lambda: len({it["store"] for it in control("store list")} - {old}) == 3)
    new = store_id("tinykv-store-1.")
    # With one replica that has caught up, the store is ready. So only the guard can block the drain.
    retry(f"tinykv-ctl region add-peer {incomplete_regions()[0]} {new}")
    wait_until("the new store is ready", lambda: is_ready("tinykv-store-1"))

    draining = start("drain", drain("tinykv-store-0"))
    what = f"the drain waits while {len(incomplete_regions())} regions lack a replica"
    stays_true(what, lambda: draining.poll() is None, OBSERVATION_SECONDS)
    run("tinykv-ctl scheduler set repair on")
    assert draining.wait(300) == 0
    # The evicted store cannot return to the cordoned node, so every region now depends on the new one.
    writer.wait_for_progress()
    assert not may_evict("tinykv-store-2")
    run("kubectl uncordon node")
    wait_for_redundancy()
    assert not incomplete_regions()


def replace_scheduler(_: Writer) -> None:
    before = {it["id"] for it in control("scheduler member list")}
    uid = get("pod/tinykv-scheduler-0")["metadata"]["uid"]
    # The open file outlives the pod. containerd prefixes each line with three fields.
    with max(Path("/var/log/pods").glob(f"*_{uid}/scheduler/*.log")).open() as log:
        run(manual(PAGE, "data-tinykv-scheduler-0"))
        check_json_log("".join(line.split(" ", 3)[3] for line in log))
    wait_until("the scheduler is ready", lambda: is_ready("tinykv-scheduler-0"))
    wait_for_redundancy()
    after = {it["id"] for it in control("scheduler member list")}
    assert len(after) == 3 and len(after - before) == 1, (before, after)
    for number in range(3):
        check_json_log(run(f"{KUBECTL} logs tinykv-scheduler-{number}"))


def dns_outage(_: Writer) -> None:
    """The scheduler that created the cluster starts on a new volume, and cannot reach the others."""
    pod = "tinykv-scheduler-0"
    original = cluster_id(SCHEDULERS[1])
    # Without DNS, the stores could not connect to a new leader.
    run("tinykv-ctl scheduler transfer-leader tinykv-scheduler-1")
    run("tinykv-ctl store can-stop --wait 2m")
    with node.dns_outage():
        run(manual(PAGE, f"data-{pod}"))
        wait_until("the new scheduler runs", lambda: run(f"{KUBECTL} logs {pod}"))
        stays_true("the scheduler creates no second cluster", lambda: not is_ready(pod), OBSERVATION_SECONDS)
        for command in (f"logs {pod}", f"exec {pod} -- curl --silent http://127.0.0.1:2379/ready"):
            assert "cannot tell whether a cluster exists" in run(f"{KUBECTL} {command}")
        assert not may_evict("tinykv-scheduler-1")
    wait_for_redundancy()
    wait_until("the scheduler is in the original cluster", lambda: cluster_id(SCHEDULERS[0]) == original)


def scale(name: str, replicas: int) -> None:
    run(f"{KUBECTL} scale statefulset/{name} --replicas={replicas}")
    run(f"{KUBECTL} wait statefulset/{name} --for=jsonpath={{.status.replicas}}={replicas} --timeout=2m")
    run(f"{KUBECTL} rollout status statefulset/{name}")


def guards(_: Writer) -> None:
    """A member is scaled away by mistake. All remaining pods are ready, so only the guard can block an eviction."""

    def check(name: str) -> None:
        scale(name, 2)
        wait_until("the guard is unready", lambda: "readyReplicas" not in get(f"deployment/{name}-guard")["status"], 60)
        wait_until("the budget is closed", lambda: not may_evict(f"{name}-0"), 10)
        assert is_ready(f"{name}-0") and is_ready(f"{name}-1")
        [guard] = [it["metadata"]["name"] for it in get("pods")["items"] if f"{name}-guard" in it["metadata"]["name"]]
        assert may_evict(guard), "the guard itself blocks a drain"
        run(f"{KUBECTL} delete pod {guard}")
        stays_true("no member may be evicted", lambda: not may_evict(f"{name}-0"), OBSERVATION_SECONDS)
        scale(name, 3)
        wait_for_redundancy()

    check("tinykv-store")
    check("tinykv-scheduler")


def missing_guards(_: Writer) -> None:
    """A guard has no pod, as when a quota refuses its replacement."""
    for name in ("tinykv-store", "tinykv-scheduler"):
        run(f"{KUBECTL} scale deployment/{name}-guard --replicas=0")
    guard_pods = "pods --selector apps.kubernetes.io/pod-index=guard"
    wait_until("the guards are gone", lambda: not get(guard_pods)["items"])

    def is_blocked() -> bool:
        return not may_evict("tinykv-store-0") and not may_evict("tinykv-scheduler-0")

    wait_until("the budgets are closed", is_blocked, 10)
    stays_true("no member may be evicted", is_blocked, OBSERVATION_SECONDS)

    # The known bug: Kubernetes measures maxUnavailable against the controllers of the pods that exist.
    bug = "spec: {minAvailable: null, maxUnavailable: 1}"
    run(f"{KUBECTL} patch poddisruptionbudget/tinykv-store --type merge --patch '{bug}'")
    wait_until("the check detects the bug", lambda: not is_blocked(), 30)
    run(f"{KUBECTL} delete poddisruptionbudget/tinykv-store")
    apply_manifests()


def apply_manifests() -> None:
    run(manual(PAGE, "roll-out.sh tinykv kubectl -n tinykv apply"), seconds=900)
    wait_for_redundancy()


def add_and_remove_store(_: Writer) -> None:
    scale("tinykv-store", 4)
    added = store_id("tinykv-store-3.")
    wait_until("the store has a replica", lambda: any(added in it["stores"] for it in control("region list")))
    # The budget does not list the added pod. It permits neither that pod's eviction, nor a second one.
    wait_for_redundancy()
    assert not may_evict("tinykv-store-3")
    budgets = Path("deploy/kubernetes/budgets.yaml")
    original = budgets.read_text()
    schedulers, separator, stores = original.partition("The number of stores")
    stores = replaced(replaced(stores, "minAvailable: 3", "minAvailable: 4"), '"2"]', '"2", "3"]')
    budgets.write_text(schedulers + separator + stores)
    edit(Path("deploy/kubernetes/store.yaml"), "replicas: 3", "replicas: 4")
    apply_manifests()
    wait_until("the listed pod may be evicted", lambda: may_evict("tinykv-store-3"))

    run(f"tinykv-ctl store remove {added}")
    wait_until("the store is removed", lambda: len(control("store list")) == 3)
    budgets.write_text(original)
    edit(Path("deploy/kubernetes/store.yaml"), "replicas: 4", "replicas: 3")
    apply_manifests()
    run(f"{KUBECTL} delete pvc data-tinykv-store-3")


def full_restart(writer: Writer) -> None:
    with writer.outage():
        run(f"{KUBECTL} delete pods --all")
        wait_for_redundancy()


def check_backup_history(job: Any) -> None:
    """More reruns than the job keeps nights must not displace the first backup. One pod runs them all."""
    [container] = job["template"]["spec"]["containers"]
    container["command"] = ["bash", "-ec", 'for _ in {1..21}; do "$@"; done', "bash", *container["command"]]
    job["backoffLimit"] = 0
    manifest = {"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "reruns"}, "spec": job}
    run(f"{KUBECTL} create --filename -", stdin=json.dumps(manifest))
    wait_until("the reruns end", lambda: get("job/reruns")["status"].keys() & {"succeeded", "failed"})
    assert get("job/reruns")["status"].get("succeeded"), run(f"{KUBECTL} logs job/reruns")
    run(f"{KUBECTL} delete job reruns")
    verified = json.loads(run("tinykv backup $BACKUP_DESTINATION --verify --json --key-file backup.key"))["verified"]
    assert len(verified) > 1 and verified[0]["location"].endswith("chain-000001"), verified


def backup(writer: Writer) -> None:
    page = "operate/scheduled-backups"
    secret = secrets.token_hex()
    variables = {
        "BACKUP_DESTINATION": "s3://bucket/nightly",
        "AWS_ENDPOINT_URL": f"http://{node.ADDRESS}:9000",
        "AWS_ACCESS_KEY_ID": "test",
        "AWS_SECRET_ACCESS_KEY": secret,
    }
    os.environ.update(variables)
    Path("backup.env").write_text("".join(f"{name}={value}\n" for name, value in variables.items()))
    Path("/var/lib/volumes/s3/bucket").mkdir(parents=True)
    server = start("s3", f"rclone serve s3 --addr {node.ADDRESS}:9000 --auth-key test,{secret} /var/lib/volumes/s3")
    retry("curl --silent $AWS_ENDPOINT_URL")
    for step in ("--from-file=backup.key", "--from-env-file", "create job"):
        run(manual(page, step))
    assert recorded_backups() == [("cluster", "scheduled")]
    cron = get("cronjob/tinykv-backup")["spec"]
    assert cron["concurrencyPolicy"] == "Forbid"
    # No Service or disruption budget may select the pod.
    assert cron["jobTemplate"]["spec"]["template"]["metadata"]["labels"]["app.kubernetes.io/component"] == "backup"

    # Only a run that the schedule starts can contain these writes.
    run(f"{KUBECTL} delete job first-backup")
    writer.wait_for_progress()
    expected = writer.acknowledged.copy()
    run(f"{KUBECTL} patch cronjob tinykv-backup --patch 'spec: {{schedule: \"* * * * *\"}}'")
    wait_until("a scheduled backup succeeds", lambda: any(it["status"].get("succeeded") for it in get("jobs")["items"]))
    run(f"{KUBECTL} delete cronjob tinykv-backup --cascade=foreground")
    check_restore("$BACKUP_DESTINATION --key-file backup.key", expected)
    check_backup_history(cron["jobTemplate"]["spec"])
    stop(server)


SUITE = Suite(
    first_start,
    {
        "settings": settings,
        "dashboard": dashboard,
        "rolling-restart": rolling_restart,
        "rollout-with-a-store-down": rollout_with_a_store_down,
        "drain-during-repair": drain_during_repair,
        "replace-scheduler": replace_scheduler,
        "dns-outage": dns_outage,
        "guards": guards,
        "missing-guards": missing_guards,
        "add-and-remove-store": add_and_remove_store,
        "full-restart": full_restart,
        "backup": backup,
    },
    diagnosis=f"{KUBECTL} get pods,pdb,pvc,events --output wide; tail -n 300 /var/log/pods/*/*/*.log",
)
