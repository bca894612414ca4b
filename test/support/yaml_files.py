"""Reads YAML."""

import json
import subprocess
import sys

TO_JSON = "import json, sys, yaml; json.dump(list(yaml.safe_load_all(sys.stdin)), sys.stdout)"


def read_yaml(path):
    """Returns all documents of the file. The tests may run with another interpreter than the one that Debian's python3-yaml is
    for."""
    problems = []
    for python in dict.fromkeys([sys.executable, "/usr/bin/python3"]):
        result = subprocess.run([python, "-c", TO_JSON], input=path.read_text(), capture_output=True, text=True)
        if result.returncode == 0:
            return json.loads(result.stdout)
        problems.append(result.stderr)
    raise AssertionError(f"{path}: {problems}")
