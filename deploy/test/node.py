"""A Kubernetes cluster of one node: the control plane, containerd, a kubelet, DNS and local volumes.

It has no kube-proxy, because headless Services need none, and nothing that enforces a NetworkPolicy.
"""

import json
import os
import resource
import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import image
from commands import retry, run, start

ADDRESS = "10.88.0.1"
STATE = Path("/run/kubernetes")
KUBECONFIG = "/root/.kube/config"
# Two cores and 4 GiB, less room for the pods of a control plane, which runs outside the kubelet here.
ALLOCATABLE_MILLICORES = 1000
ALLOCATABLE_MIB = 3072


def write(name: str, content: object) -> Path:
    path = STATE / name
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(content if isinstance(content, str) else json.dumps(content))
    return path


def start_control_plane() -> None:
    token = secrets.token_hex()
    tokens = write("tokens.csv", f"{token},admin,admin,system:masters\n")
    key = write("accounts.key", run("openssl genrsa 2048"))
    start("etcd", f"etcd --data-dir {STATE}/etcd --{{listen,advertise}}-client-urls=http://127.0.0.1:12379")
    start(
        "kube-apiserver",
        f"kube-apiserver --etcd-servers=http://127.0.0.1:12379 --cert-dir={STATE} --advertise-address={ADDRESS} "
        f"--token-auth-file={tokens} --service-account-{{,signing-}}key-file={key} --service-account-issuer=test "
        "--service-cluster-ip-range=10.96.0.0/24 --kubelet-preferred-address-types=InternalIP",
    )
    run(f"""
        kubectl config set-cluster test --server=https://{ADDRESS}:6443 --certificate-authority={STATE}/apiserver.crt
        kubectl config set-credentials admin --token={token}
        kubectl config set-context test --cluster=test --user=admin
        kubectl config use-context test
    """)
    retry("kubectl get --raw /readyz")
    for name in ("kube-controller-manager", "kube-scheduler"):
        start(name, f"{name} --kubeconfig={KUBECONFIG} --leader-elect=false --secure-port=0")


def start_containerd() -> None:
    addresses = {"type": "host-local", "subnet": f"{ADDRESS.rsplit('.', 1)[0]}.0/24", "gateway": ADDRESS}
    bridge = {"type": "bridge", "bridge": "pods", "ipam": addresses}
    write("cni/pods.conflist", {"cniVersion": "1.0.0", "name": "pods", "plugins": [bridge]})
    settings = f"""
        version = 2
        [plugins."io.containerd.grpc.v1.cri"]
        sandbox_image = "{image.PAUSE}"
        # The pods get no protection from the host's OOM killer, and load no profile into its kernel.
        restrict_oom_score_adj = true
        disable_apparmor = true
        cni = {{bin_dir = "/usr/lib/cni", conf_dir = "{STATE}/cni"}}
    """
    start("containerd", f"containerd --config {write('containerd.toml', settings)}")
    retry("ctr version")
    run(f"ctr --namespace k8s.io images import {image.ARCHIVE}")


def start_kubelet() -> None:
    # The kubelet would set these for the whole machine, so it sees ordinary files in their place.
    for name in (
        "vm/overcommit_memory",
        "vm/panic_on_oom",
        "kernel/panic",
        "kernel/panic_on_oops",
        "kernel/keys/root_maxbytes",
        "kernel/keys/root_maxkeys",
    ):
        run(f"mount --bind {write(name, '0')} /proc/sys/{name}")
    Path("/dev/kmsg").symlink_to("null")
    spare_cpu = os.sysconf("SC_NPROCESSORS_ONLN") * 1000 - ALLOCATABLE_MILLICORES
    spare_memory = (os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") >> 20) - ALLOCATABLE_MIB
    assert spare_memory > 0, "the Kubernetes tests need 4 GiB of memory"
    settings = {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
        "authorization": {"mode": "AlwaysAllow"},
        "clusterDNS": [ADDRESS],
        "clusterDomain": "cluster.local",
        "resolvConf": "",
        "systemReserved": {"cpu": f"{spare_cpu}m", "memory": f"{spare_memory}Mi"},
        # The host's swap, limits and disk usage must not matter.
        "failSwapOn": False,
        "oomScoreAdj": int(Path("/proc/self/oom_score_adj").read_text()),
        "maxOpenFiles": resource.getrlimit(resource.RLIMIT_NOFILE)[1],
        "evictionHard": {"memory.available": "1Mi"},
        "imageGCHighThresholdPercent": 100,
        "makeIPTablesUtilChains": False,
    }
    flags = f"--config={write('kubelet.json', settings)} --kubeconfig={KUBECONFIG} --node-ip={ADDRESS}"
    start("kubelet", f"kubelet {flags}")
    retry("kubectl wait --for=condition=Ready node/node")


def start_dns() -> None:
    # The records live as long as kubeadm's, so a restarted pod's old address stays in the cache.
    settings = f""".:53 {{
        bind {ADDRESS}
        kubernetes cluster.local {{
            kubeconfig {KUBECONFIG}
            ttl 30
        }}
        cache 30
    }}"""
    start("coredns", f"coredns -conf {write('Corefile', settings)}")
    Path("/etc/resolv.conf").write_text(f"nameserver {ADDRESS}\nsearch cluster.local\noptions ndots:5\n")
    retry("getent hosts kubernetes.default.svc")


@contextmanager
def dns_outage() -> Iterator[None]:
    """No pod can resolve a name. The clients on the node still can."""
    rule = "INPUT --in-interface pods --protocol udp --dport 53 --jump REJECT"
    run(f"iptables --insert {rule}")
    yield
    run(f"iptables --delete {rule}")


def create_volumes() -> None:
    on_node = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}
    volumes = []
    for number in range(20):
        path = Path(f"/var/lib/volumes/{number}")
        # As on a new file system.
        (path / "lost+found").mkdir(mode=0o700, parents=True)
        spec = {
            "capacity": {"storage": "20Gi"},
            "accessModes": ["ReadWriteOnce"],
            "local": {"path": str(path)},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [on_node]}},
        }
        metadata = {"name": f"local-{number}"}
        volumes.append({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": metadata, "spec": spec})
    run("kubectl create --filename -", stdin="\n".join(map(json.dumps, volumes)))


def start_all() -> None:
    # All pods together have the CPU weight of one thread, so kubectl and the control plane must yield to them.
    os.nice(7)
    # Without an address of its own, a bridge takes that of a pod, and changes it when the pod goes.
    run(f"ip link add pods address 02:00:00:00:00:01 up type bridge; ip address add {ADDRESS}/24 dev pods")
    start_containerd()
    start_control_plane()
    start_kubelet()
    start_dns()
    create_volumes()
    print("   ", ", ".join(run(f"{it} --version").splitlines()[0] for it in ("kubelet", "containerd", "coredns")))
