"""A real Kubernetes control plane, and local processes in place of the kubelet and the cluster's DNS."""

import base64
import json
import os
import re
import shutil
import subprocess

from sandbox import Container, check, logs, run, wait_for


def start_control_plane(work):
    """Starts etcd, the API server, and the controller that creates the pods of a StatefulSet."""

    def spawn(command):
        name = command.split()[0]
        logs[name] = work / f"{name}.log"
        with logs[name].open("w") as log:
            subprocess.Popen(command.split(), cwd=work, stdout=log, stderr=log)

    os.environ.update(KUBECONFIG=str(work / "kubeconfig"), HOME=str(work), NO_PROXY="*")
    run("openssl", "genrsa", "-out", work / "sa.key", "2048")
    (work / "tokens.csv").write_text("test,admin,1,system:masters\n")
    run(*"kubectl config set-cluster test --server https://127.0.0.1:6443 --insecure-skip-tls-verify".split())
    run(*"kubectl config set-credentials admin --token test".split())
    run(*"kubectl config set-context test --cluster test --user admin".split())
    run(*"kubectl config use-context test".split())
    spawn("etcd --data-dir etcd")
    spawn(
        "kube-apiserver --etcd-servers http://127.0.0.1:2379 --cert-dir certs --bind-address 127.0.0.1 "
        "--advertise-address 127.0.0.1 --endpoint-reconciler-type none --service-account-key-file sa.key "
        "--service-account-signing-key-file sa.key --service-account-issuer https://test "
        "--token-auth-file tokens.csv --authorization-mode RBAC --service-cluster-ip-range 10.0.0.0/24"
    )
    ready = "kubectl get --raw /readyz".split()
    wait_for("the API server", lambda: subprocess.run(ready, capture_output=True).returncode == 0)
    spawn(
        "kube-controller-manager --kubeconfig kubeconfig --leader-elect=false --secure-port 0 "
        "--controllers statefulset-controller,serviceaccount-controller"
    )
    wait_for("the controller manager", lambda: read("serviceaccount", "default"))


def use_new_namespace(name):
    """Creates and selects a namespace that admits only pods with the restricted profile."""
    run("kubectl", "create", "namespace", name)
    run("kubectl", "label", "namespace", name, "pod-security.kubernetes.io/enforce=restricted")
    run("kubectl", "config", "set-context", "--current", "--namespace", name)
    # The API server rejects pods until this account exists.
    wait_for("the default service account", lambda: read("serviceaccount", "default"))


def read(*what):
    return json.loads(run("kubectl", "get", *what, "--ignore-not-found", "--output", "json") or "null")


def select(kind, selector):
    labels = ",".join(map("=".join, selector["matchLabels"].items()))
    return json.loads(run("kubectl", "get", kind, "--selector", labels, "--output", "json"))["items"]


def secret_data(name):
    return {key: base64.b64decode(value) for key, value in read("secret", name)["data"].items()}


def current_pod(name):
    """Waits for a pod that has its StatefulSet's latest template."""

    def probe():
        owner, pod = read("statefulset", name.rsplit("-", 1)[0]), read("pod", name)
        status = owner["status"]
        if not pod or status.get("observedGeneration") != owner["metadata"]["generation"]:
            return None
        return pod if pod["metadata"]["labels"]["controller-revision-hash"] == status["updateRevision"] else None

    return wait_for(f"the pod {name} to be admitted", probe)


def environment(pod, container):
    env = {"PATH": "/usr/local/bin"}
    for source in container.get("envFrom", []):
        env |= {key: value.decode() for key, value in secret_data(source["secretRef"]["name"]).items()}
    for variable in container["env"]:
        if "valueFrom" in variable:
            label = re.fullmatch(r"metadata.labels\['(.*)'\]", variable["valueFrom"]["fieldRef"]["fieldPath"])[1]
            env[variable["name"]] = pod["metadata"]["labels"][label]
        else:
            env[variable["name"]] = re.sub(r"\$\((\w+)\)", lambda name: env.get(name[1], name[0]), variable["value"])
    return env


class Pod(Container):
    """Runs a pod's commands with its user, environment and volumes, as the API server has them."""

    def __init__(self, sandbox, name):
        pod = current_pod(name)
        self.spec = pod["spec"]
        [self.container] = self.spec["containers"]
        security = self.spec["securityContext"]
        self.volumes = {volume["name"]: self.prepare(sandbox.work, volume) for volume in self.spec["volumes"]}
        mounts = self.container["volumeMounts"]
        mounts = [(self.volumes[mount["name"]], mount["mountPath"], mount.get("readOnly")) for mount in mounts]
        user = f"{security['runAsUser']}:{security['runAsGroup']}"
        super().__init__(sandbox, name, sandbox.work / "context/rootfs", user, mounts, security["fsGroup"])

        # A starting pod is not ready, so it has a name only if its headless Service publishes it anyway.
        service = read("service", self.spec["subdomain"])["spec"]
        is_selected = service["selector"].items() <= pod["metadata"]["labels"].items()
        if is_selected and service["clusterIP"] == "None" and service.get("publishNotReadyAddresses"):
            host = f"{self.spec['hostname']}.{self.spec['subdomain']}.{pod['metadata']['namespace']}"
            sandbox.names[f"{host}.svc.cluster.local"] = self.address

        for init in self.spec.get("initContainers", []):
            check(init["volumeMounts"] == self.container["volumeMounts"], "the containers have different mounts")
            run(*self.inside, *init["command"], *init["args"], env=environment(pod, init))
        self.start(self.container["command"] + self.container["args"], environment(pod, self.container))

    def prepare(self, work, volume):
        """Returns the volume's directory. As in Kubernetes, it belongs to root and to `fsGroup`."""
        claim = volume.get("persistentVolumeClaim", {}).get("claimName")
        path = work / (f"claim-{claim}" if claim else f"{self.spec['hostname']}-{volume['name']}")
        if not claim:
            shutil.rmtree(path, ignore_errors=True)
        path.mkdir(exist_ok=True)
        group = self.spec["securityContext"]["fsGroup"]
        os.chown(path, 0, group)
        path.chmod(0o2775)
        if secret := volume.get("secret"):
            for key, value in secret_data(secret["secretName"]).items():
                (path / key).write_bytes(value)
                (path / key).chmod(secret["defaultMode"])
        return path

    def wait_until_ready(self):
        ports = {port["name"]: port["containerPort"] for port in self.container["ports"]}
        for probe in ("startupProbe", "readinessProbe", "livenessProbe"):
            request = self.container[probe]["httpGet"]
            wait_for(f"the {probe} of {self.name}", lambda: self.answers(ports[request["port"]], request["path"]))

    def terminate(self):
        delay = self.container["lifecycle"]["preStop"]["sleep"]["seconds"]
        self.stop(self.spec["terminationGracePeriodSeconds"] - delay)
