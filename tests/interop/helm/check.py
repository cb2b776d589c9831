"""Follows docs/how-to/kubernetes.md: installation, upgrade, a lost volume, backup and restore. See run.sh."""

import json
import re
import shutil
import subprocess
import sys
from pathlib import Path

import kube
from kube import Pod
from sandbox import Sandbox, check, run

CHART, HERE = "deploy/helm/antiphon", Path(__file__).parent
SITES = ["fra", "sha", "iad"]
SITE_FLAGS = [f"--site={site}" for site in SITES]
COMMON = ["--set=image.repository=antiphon,cluster.profile=lan", "--set=cluster.localSites={fra,sha,iad}"]
BACKUPS = "--set=backup.claimName=backups"

antiphon, work = sys.argv[1], Path(sys.argv[2])
sandbox = Sandbox(work)
pods = {}


def release(verb, site, *values):
    run("helm", verb, f"antiphon-{site}", CHART, f"--set=site={site}", *COMMON, *values)


def start(*nodes, init=None):
    for node in nodes:
        pods[node] = Pod(sandbox, f"antiphon-{node}")
    if init:
        pods[init].exec("antiphon", "init")
    for node in nodes:
        pods[node].wait_until_ready()


def cli(*arguments, node="fra-0"):
    """Runs the CLI as it would through `kubectl port-forward`, with the CA from the Secret."""
    (work / "ca.pem").write_bytes(kube.secret_data("antiphon-bootstrap")["ca.pem"])
    token = pods[node].exec("antiphon", "token", "admin").strip()
    env = {"ANTIPHON_TOKEN": token, "ANTIPHON_CA_FILE": str(work / "ca.pem"), "HOME": str(work)}
    return run(*pods[node].in_network, antiphon, *arguments, env=env)


def healthy_cluster(*nodes):
    """Checks that exactly these nodes form a healthy cluster that has the first admin, and returns its ID."""
    cli("status", "--wait", "healthy", "--timeout", "3m")
    status = json.loads(cli("status", "--output", "json"))
    names = sorted(node["node"] for node in status["nodes"])
    check(names == sorted(nodes), f"expected the nodes {nodes}, but found {names}")
    check("ada" in cli("user", "list"), "the first admin is missing")
    return status["clusterId"]


def check_values():
    run("helm", "lint", "--strict", CHART, "--set=site=fra", *COMMON)
    run("helm", "lint", "--strict", CHART, "--values", HERE / "all-options.yaml")
    for value, message in [
        ("image.repository=", "repository"),
        ("replica=2", "replica"),
        ("site=dub", "cluster.localSites must include"),
        ("cluster.localSites={fra}", "can find the others"),
        ("cluster.seeds={dub.example.com:7401}", "networkPolicy.peerFrom"),
        ("replicas=2,peer.advertise=fra.example.com:7401", "POD_INDEX"),
        ("api.tls.mode=proxy", "networkPolicy.apiFrom"),
        ("api.tls.mode=proxy,networkPolicy.enabled=false", "config.proxy.trusted"),
        ("api.tls.mode=files", "api.tls.secretName"),
        ("config.node.name=other", "set by the chart"),
        ("replicas=2,restore.from={/backups}", "replicas=1"),
    ]:
        command = ["helm", "template", CHART, "--set=site=fra", *COMMON, f"--set={value}"]
        done = subprocess.run(command, capture_output=True, text=True)
        check(done.returncode != 0 and message in done.stderr, f"{value} was not refused: {done.stderr}")
    print("lint and invalid values: ok")


def check_all_options():
    kube.use_new_namespace("options")
    run("kubectl", "apply", "--filename", HERE / "servicemonitor-crd.yaml")
    run("kubectl", "wait", "--for=condition=Established", "--filename", HERE / "servicemonitor-crd.yaml")
    run("helm", "install", "dub", CHART, "--values", HERE / "all-options.yaml")
    pod = kube.current_pod("antiphon-dub-1")
    env = kube.environment(pod, pod["spec"]["containers"][0])
    config = run(antiphon, "config", "show", env=env)
    check("2000000" in config and '"192.168.0.0/16"' in config, f"values are missing from:\n{config}")
    host = kube.read("service", "antiphon-dub-1")["metadata"]["annotations"]["external-dns.alpha.kubernetes.io/hostname"]
    check(env["ANTIPHON_LISTEN_ADVERTISE_PEER"] == f"{host}:7401", f"the pod does not advertise {host}")
    scraped = kube.select("services", kube.read("servicemonitor", "antiphon-dub")["spec"]["selector"])
    check([service["metadata"]["name"] for service in scraped] == ["antiphon-dub-peers"], "wrong scrape targets")
    print("optional objects: ok")


def check_policies():
    """Checks the objects that protect the pods. Only pod security is enforced in this test."""
    command = ["kubectl", "run", "unrestricted", "--image=antiphon", "--dry-run=server"]
    refusal = subprocess.run(command, capture_output=True, text=True).stderr
    check("violates PodSecurity" in refusal, f"the namespace admits an unrestricted pod: {refusal}")

    def selected(selector):
        return sorted(item["metadata"]["name"] for item in kube.select("pods", selector))

    budgets = [budget["spec"] for budget in kube.read("poddisruptionbudgets")["items"]]
    check([budget["maxUnavailable"] for budget in budgets] == [1], "the sites do not share a budget of one pod")
    everything = sorted(pod.name for pod in pods.values())
    check(selected(budgets[0]["selector"]) == everything, "the disruption budget does not cover every pod")

    policy = kube.read("networkpolicy", "antiphon-iad")["spec"]
    check(selected(policy["podSelector"]) == ["antiphon-iad-0", "antiphon-iad-1"], "the policy selects the wrong pods")
    sources = {port["port"]: rule.get("from") for rule in policy["ingress"] for port in rule["ports"]}
    check(sources.keys() == {7400, 7401}, f"the policy opens the wrong ports: {sources}")
    [peers] = sources[7401]
    check(selected(peers["podSelector"]) == everything, "the policy blocks a peer")

    check(not run("kubectl", "get", "servicemonitors", "--output=name"), "the ServiceMonitor is not optional")
    commands = {(*pod.container["command"], *pod.container["args"]) for pod in pods.values()}
    check(len(commands) == 1, f"the pods run different commands: {commands}")
    print("pod security, disruption budget and network policy: ok")


def install():
    kube.use_new_namespace("antiphon")
    generate = [antiphon, "cluster", "bootstrap-secret", *SITE_FLAGS]
    secret = subprocess.run(generate, capture_output=True, text=True, check=True)
    run("kubectl", "create", "--filename", "-", input=secret.stdout)
    release("install", "fra", BACKUPS)
    release("install", "sha")
    release("install", "iad", "--set=replicas=2")
    start("iad-1", "iad-0", "sha-0", "fra-0", init="fra-0")
    cli("user", "add", "ada", "--role", "admin")
    return re.search(r"antr_\S+", secret.stderr)[0]


def upgrade_sha():
    """Changes the configuration, and switches the API to the operator's certificate."""
    subject = ["-subj", "/CN=sha", "-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=CA:false"]
    run(*"openssl req -x509 -newkey rsa:2048 -nodes -keyout tls.key -out tls.crt".split(), *subject, cwd=work)
    run(*"kubectl create secret tls sha-tls --key tls.key --cert tls.crt".split(), cwd=work)
    release("upgrade", "sha", "--set=config.limits.connections=1234,api.tls.mode=files,api.tls.secretName=sha-tls")
    pods["sha-0"].terminate()
    start("sha-0")
    check("1234" in pods["sha-0"].exec("antiphon", "config", "show"), "the new configuration is not active")
    cli("whoami", "--ca-file", work / "tls.crt", node="sha-0")


def stop_all():
    for pod in pods.values():
        pod.terminate()


def lose_bootstrap_volume():
    pods["fra-0"].process.kill()
    pods["fra-0"].process.wait()
    shutil.rmtree(pods["fra-0"].volumes["data"])
    start("fra-0")
    cli("node", "replace", "fra-0", "--with", "fra-0-r1", "--yes")
    # The pod must also restart under its new node name.
    pods["fra-0"].terminate()
    start("fra-0")


def restore(recovery_key):
    cli("backup", "configure", "--to", "/var/backups/antiphon", "--node", "fra-0-r1")
    cli("backup", "create")
    stop_all()
    for pod in pods.values():
        shutil.rmtree(pod.volumes["data"])
    pods.clear()

    kube.use_new_namespace("restored")
    (work / "recovery-key.txt").write_text(f"{recovery_key}\n")
    command = "kubectl create secret generic antiphon-restore --from-file ANTIPHON_RECOVERY_KEY=recovery-key.txt"
    run(*command.split(), cwd=work)
    release("install", "fra", BACKUPS, "--set=restore.from={/var/backups/antiphon}")
    start("fra-0")
    generate = ["antiphon", "cluster", "bootstrap-secret", *SITE_FLAGS]
    secret = pods["fra-0"].exec(*generate, "--data", "/var/lib/antiphon/data")
    run("kubectl", "create", "--filename", "-", input=secret)
    release("upgrade", "fra", BACKUPS)
    pods["fra-0"].terminate()
    start("fra-0")
    release("install", "sha")
    release("install", "iad")
    start("sha-0", "iad-0")
    cli("backup", "resume")
    # The destination still names the node of the old cluster.
    cli("backup", "configure", "--to", "/var/backups/antiphon", "--node", "fra-0")
    cli("backup", "create")


check_values()
kube.start_control_plane(work)
check_all_options()

recovery_key = install()
members = ["fra-0", "sha-0", "iad-0", "iad-1"]
cluster_id = healthy_cluster(*members)
print("three releases form a healthy cluster: ok")
check_policies()

upgrade_sha()
check(healthy_cluster(*members) == cluster_id, "the upgrade changed the cluster")
print("helm upgrade: ok")

stop_all()
start(*members)
check(healthy_cluster(*members) == cluster_id, "the restart changed the cluster")
print("restart of all pods at new addresses: ok")

lose_bootstrap_volume()
check(healthy_cluster("fra-0-r1", *members[1:]) == cluster_id, "the bootstrap pod created a second cluster")
print("the bootstrap pod rejoins with an empty volume: ok")

restore(recovery_key)
check(healthy_cluster("fra-0", "sha-0", "iad-0") != cluster_id, "the restored cluster has the old ID")
print("backup and restore: ok")
