#!/usr/bin/env python3
"""Writes the files that are derived from the Helm chart, or copied into it. It needs helm; `./dev generate` runs it.

These are the plain manifests in deploy/kubernetes, the table of values in the chart's README.md, and the chart's copies of the alerts
and the dashboard. test/packaging/install/test_chart.py checks that they are current.
"""

import pathlib
import re
import subprocess

DEPLOY = pathlib.Path(__file__).resolve().parents[1] / "deploy"
CHART = DEPLOY / "helm/coracle"
TABLE_HEAD = "| value | default | meaning |\n| --- | --- | --- |\n"
NOTICE = "# Generated from deploy/helm/coracle by `./dev generate`. deploy/README.md explains how to use it.\n"


def manifests():
    """Returns {path: text}. The manifests name no namespace, have no trace of Helm, and expect the Secrets `coracle` and `coracle-tls` to exist."""
    values = "auth.existingSecret=coracle,clusterSecret.existingSecret=coracle,tls.enabled=true,tls.existingSecret=coracle-tls"
    command = ["helm", "template", "coracle", CHART, "--namespace=placeholder", "--kube-version=1.30.0", "--no-hooks", f"--set={values}"]
    text = subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout
    text = re.sub(r'^ *(namespace: "placeholder"|helm\.sh/chart: .*|app\.kubernetes\.io/managed-by: Helm|)\n', "", text, flags=re.M)
    text = re.sub(r"^  annotations:\n(    argocd\..*\n)*    helm\.sh/resource-policy: keep\n", "", text.replace(".placeholder.svc", ""), flags=re.M)
    documents = {}
    for name, document in re.findall(r"^# Source: coracle/templates/(\S+)\n(.*?)(?=^---$|\Z)", text, re.M | re.S):
        if not name.startswith(("hook-", "job-")):
            documents.setdefault(DEPLOY / "kubernetes" / name, []).append(document)
    return {path: NOTICE + "---\n".join(parts) for path, parts in documents.items()}


def documented_values():
    """Yields (name, default, meaning) for each key of values.yaml below a comment that begins with "--". A block's default is ""."""
    path, meaning = [], None
    for line in (CHART / "values.yaml").read_text().splitlines():
        if comment := re.fullmatch(r" *# -- (.*)", line):
            meaning = comment[1]
        elif key := re.fullmatch(r"( *)(\w+): ?(.*)", line):
            path[len(key[1]) // 2 :] = [key[2]]
            if meaning:
                yield ".".join(path), key[3], meaning
            meaning = None


def chart_readme():
    introduction = (CHART / "README.md").read_text().partition(TABLE_HEAD)[0]
    rows = [f"| `{name}` | {f'`{default}`' if default else 'see `values.yaml`'} | {meaning} |\n" for name, default, meaning in documented_values()]
    return introduction + TABLE_HEAD + "".join(rows)


def generated_files():
    """Returns {path: text}. Helm reads only files within the chart, and warns of each symbolic link, so it gets copies."""
    return {
        **manifests(),
        CHART / "README.md": chart_readme(),
        CHART / "files/alerts.yaml": (DEPLOY / "prometheus/alerts.yaml").read_text(),
        CHART / "files/dashboard.json": (DEPLOY / "grafana/coracle.json").read_text(),
    }


if __name__ == "__main__":
    files = generated_files()
    for stale in set(DEPLOY.glob("kubernetes/*.yaml")) - set(files):
        if stale.read_text().startswith(NOTICE):
            stale.unlink()
    for file, content in files.items():
        file.write_text(content)
