"""Runs the nodes and the Prometheus configuration of the Compose file. See run.sh."""

import json
import shutil
import subprocess
import sys
from pathlib import Path

from sandbox import Container, Sandbox, check, get, run, wait_for

work = Path(sys.argv[1])
rootfs = (work / "rootfs").resolve()
image = json.loads((work / "image.json").read_text())["OCIv1"]["config"]
compose = json.loads((work / "compose.json").read_text())
services = compose["services"]
sandbox = Sandbox(work)

# A debug build reads the console's pages from the checkout. A release build must work without them.
pages = Path("crates/apps/console/ui").resolve()
is_debug_build = bytes(pages) in (rootfs / "usr/local/bin/antiphon").read_bytes()


def start(name):
    service = services[name]
    mounts = [(pages, str(pages), True)] if is_debug_build else []
    for volume in service["volumes"]:
        source = work / f"volume-{volume['source']}"
        if not source.exists():
            # Docker initializes a new volume from the image, including its owner.
            run("cp", "--archive", f"{rootfs}{volume['target']}", source)
        mounts.append((source, volume["target"], False))
    for secret in service["secrets"]:
        mounts.append((compose["secrets"][secret["source"]]["file"], f"/run/secrets/{secret['source']}", True))
    node = Container(sandbox, name, rootfs, image["User"], mounts)
    sandbox.names[name] = node.address
    env = dict(variable.split("=", 1) for variable in image["Env"]) | service["environment"]
    node.start(image["Entrypoint"] + (service.get("command") or image["Cmd"]), env)
    return node


def healthy_targets():
    body = get("http://127.0.0.1:9090/api/v1/targets")
    targets = json.loads(body)["data"]["activeTargets"] if body else []
    return [target for target in targets if target["health"] == "up" and target["labels"]["job"] == "antiphon"]


check(int(image["User"].split(":")[0]) != 0, "the image runs as root")
check("BEGIN CERTIFICATE" in (rootfs / "etc/ssl/certs/ca-certificates.crt").read_text(), "no CA certificates")
programs = [str(path.relative_to(rootfs)) for path in rootfs.glob("**/*bin/*")]
check(programs == ["usr/local/bin/antiphon"], f"the image has other programs: {programs}")
check(set(services) == {"fra", "sha", "iad", "prometheus", "grafana"}, f"unexpected services: {list(services)}")
for service in services.values():
    for volume in service["volumes"]:
        check(volume["type"] != "bind" or Path(volume["source"]).exists(), f"{volume['source']} does not exist")

nodes = [start(name) for name in ("fra", "sha", "iad")]
nodes[0].exec("antiphon", "init")
for node in nodes:
    wait_for(f"{node.name} to be ready", lambda: node.answers(7402, "/readyz"))
token = nodes[0].exec("antiphon", "token", "admin").strip()
nodes[0].exec("antiphon", "status", "--wait", "healthy", "--token", token)
nodes[0].exec("antiphon", "user", "add", "ada", "--role", "admin", "--token", token)
check("<html" in (nodes[1].answers(7400, "/") or ""), "the console is not served")
print("the image's binary forms a cluster through DNS: ok")

nodes[0].exec("antiphon", "backup", "configure", "--to", "/var/backups/antiphon", "--shared", "--token", token)
nodes[0].exec("antiphon", "backup", "create", "--token", token)
check(any((work / "volume-backups").iterdir()), "the backup volume is empty")
print("backup to the shared volume: ok")

prometheus = work / "prometheus"
prometheus.mkdir()
for volume in services["prometheus"]["volumes"]:
    if volume["type"] == "bind":
        shutil.copy(volume["source"], prometheus / Path(volume["target"]).relative_to("/etc/prometheus"))
run("promtool", "check", "config", "prometheus.yml", cwd=prometheus)
command = ["prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=data"]
subprocess.Popen(command, cwd=prometheus, stderr=subprocess.DEVNULL)
wait_for("Prometheus to scrape three nodes", lambda: len(healthy_targets()) == 3)
check(json.loads(get("http://127.0.0.1:9090/api/v1/rules"))["data"]["groups"], "Prometheus has no alerting rules")
print("Prometheus loads the rules and scrapes every node: ok")

for node in nodes:
    node.stop(int(services[node.name]["stop_grace_period"].removesuffix("s")))
print("graceful stop: ok")
