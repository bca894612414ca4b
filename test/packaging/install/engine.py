"""Runs containers under runc, and imitates the `docker` commands of docs/start/first-cluster.md with them."""

import argparse
import copy
import json
import shlex
import subprocess

from support import cluster as e2e
from support.yaml_files import read_yaml


class Container:
    """Starts a command in the image. `user` is "UID:GID", by default the image's. `mounts` is {path inside: path outside}.
    Without the name of a network `namespace`, it shares this machine's network."""

    def __init__(self, test, *command, user=None, mounts=None, environment=None, namespace=None):
        bundle, config = test.directory(), copy.deepcopy(test.image.runtime_config)
        config["root"] = {"path": str(test.image.root), "readonly": True}
        config["linux"]["namespaces"] = [each for each in config["linux"]["namespaces"] if each["type"] != "network"]
        if namespace:
            config["linux"]["namespaces"].append({"type": "network", "path": f"/run/netns/{namespace}"})
        config["mounts"] = [each for each in config["mounts"] if each["destination"] not in test.image.config["Volumes"]]
        config["mounts"] += [{"destination": inside, "source": str(outside), "options": ["bind"]} for inside, outside in (mounts or {}).items()]
        process = config["process"]
        process.update(terminal=False, capabilities={}, noNewPrivileges=True, args=command or process["args"])
        process["env"] += [f"{name}={value}" for name, value in (environment or {}).items()]
        if user:
            process["user"] = dict(zip(("uid", "gid"), map(int, user.split(":"))))
        (bundle / "config.json").write_text(json.dumps(config))

        self.runc, self.name, self.log_file = ["runc", f"--root={bundle}/state"], bundle.name, bundle / "log"
        with open(self.log_file, "ab") as log:
            self.process = subprocess.Popen([*self.runc, "run", f"--bundle={bundle}", self.name], stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        test.addCleanup(self.process.wait)
        test.addCleanup(self.process.kill)
        test.addCleanup(subprocess.run, [*self.runc, "delete", "--force", self.name], capture_output=True)

    def log(self):
        return self.log_file.read_text()

    def assert_running(self):
        assert self.process.poll() is None, self.log()

    def succeeds(self):
        return self.process.wait(e2e.WAIT_S) == 0

    def output(self):
        assert self.succeeds(), self.log()
        return self.log()

    def stop(self):
        """The process has ID 1 in the container, so SIGTERM has an effect only if it has a handler."""
        e2e.run(*self.runc, "kill", self.name, "TERM")
        assert self.succeeds(), self.log()

    def execute(self, *command):
        return e2e.run(*self.runc, "exec", self.name, *command)


class Engine:
    """Stands in for Docker, and fails on any command or flag that it doesn't imitate.

    Each container has a network namespace. As with Docker, a published port leads to the container's address, not to its loopback.
    """

    def __init__(self, test, image_name):
        self.test, self.image_name = test, image_name
        self.network = test.network(3)
        self.containers, self.volumes = {}, {}
        self.published = {}  # by "HOST:PORT" on this machine: the container's "ADDRESS:PORT"

    def paste(self, block):
        """Runs each line, and returns their outputs."""
        return [self.run_line(shlex.split(line)) for line in block.splitlines()]

    def run_line(self, words):
        match words:
            case ["curl", *arguments]:
                routes = [f"--connect-to {outside}:{inside}".split() for outside, inside in self.published.items()]
                return e2e.run("curl", "--noproxy", "*", "--max-time", str(e2e.WAIT_S), *sum(routes, []), *arguments)
            case ["docker", "run", *arguments]:
                self.docker_run(arguments)
            case ["docker", "compose", "-f", file, "up", "-d"]:
                self.compose_up(e2e.REPOSITORY / file)
            case ["docker", "exec", name, *command] | ["docker", "compose", "-f", _, "exec", name, *command]:
                return self.containers[name].execute(*command)
            case ["docker", "stop", name] | ["docker", "compose", "-f", _, "stop", name]:
                self.containers.pop(name).stop()
            case ["docker", "compose", "-f", _, "down"]:
                while self.containers:
                    self.containers.popitem()[1].stop()
            case _:
                raise AssertionError(f"no imitation of {words}")
        return ""

    def docker_run(self, arguments):
        parser = argparse.ArgumentParser(prog="docker run")
        for flag in "-d", "--rm":
            parser.add_argument(flag, action="store_true")
        parser.add_argument("--name")
        parser.add_argument("-p", dest="ports", action="append")
        parser.add_argument("-v", dest="volumes", action="append")
        parser.add_argument("image")
        parser.add_argument("command", nargs=argparse.REMAINDER)
        service = vars(parser.parse_args(arguments))
        self.start({service["name"]: service})

    def compose_up(self, file):
        (document,) = read_yaml(file)
        services = document["services"]

        # This machine's shell stands in for that of Debian's image.
        secret = services.pop("secret")
        self.volumes["secret"] = self.test.directory()
        self.volumes["secret"].chmod(0o755)
        subprocess.run(secret["command"], cwd=self.volumes["secret"], check=True)

        self.start(services, file.parent)

    def start(self, services, directory=None):
        """Starts containers that are described as in a Compose file in `directory`, and waits until they are ready."""
        hosts = self.test.directory() / "hosts"
        hosts.write_text("127.0.0.1 localhost\n" + "".join(f"{self.network.peer_address(i)} {name}\n" for i, name in enumerate(services)))
        hosts.chmod(0o644)

        for i, (name, service) in enumerate(services.items()):
            self.test.assertEqual(service["image"], self.image_name)
            mounts = {"/etc/hosts": hosts}
            for source, path, *_ in (volume.split(":") for volume in service["volumes"]):
                if not source.startswith("./") and source not in self.volumes:
                    self.volumes[source] = self.test.volume(path)
                mounts[path] = self.volumes.get(source) or directory / source
            for outside, _, inside in (port.rpartition(":") for port in service["ports"]):
                self.test.assertRegex(outside, r"^127\.0\.0\.1:\d+$")
                self.published[outside] = f"{self.network.client_address(i)}:{inside}"
            command = [*self.test.image.config["Entrypoint"], *service["command"]]
            options = {"mounts": mounts, "environment": service.get("environment"), "namespace": self.network.names[i]}
            self.containers[name] = Container(self.test, *command, **options)

        e2e.wait_until(self.all_are_ready, "the containers to be ready", interval=0.1)

    def all_are_ready(self):
        for container in self.containers.values():
            container.assert_running()
        probes = (["curl", "--fail", "--noproxy", "*", "--max-time", "5", f"http://{address}/readyz"] for address in self.published.values())
        return all(subprocess.run(probe, capture_output=True).returncode == 0 for probe in probes)
