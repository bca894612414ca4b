"""Runs nginx on a host of loopback_hosts. A test that uses this module needs `nginx`."""

import re
import shutil

from support import cluster as e2e

PROGRAM = shutil.which("nginx") or str(e2e.REPOSITORY / "build/nginx/usr/sbin/nginx")
CONFIGURATION = """
daemon off; user root; pid nginx.pid; error_log stderr notice;
events {}
http {
    access_log off;
    client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;
    %s
}
"""


def configure(host, http_block):
    (host.home / "nginx.conf").write_text(host.hosts.localize(CONFIGURATION % http_block))


def start(host, http_block):
    """Also gives the host the command `nginx`. Returns a function that returns the log."""
    command = host.root / "usr/local/bin/nginx"
    command.write_text(f'#!/bin/sh\nexec {PROGRAM} -p "$PWD" -c nginx.conf -e stderr "$@"\n')
    command.chmod(0o755)
    configure(host, http_block)
    log, _ = host.start("nginx")
    e2e.wait_until(lambda: "start worker process " in log(), "nginx runs")
    return log


def without_tls(block, node):
    """Changes the block of docs/guides/reverse-proxy.md as the page says for a cluster without TLS, and points it at the node."""
    return re.sub(r" *proxy_ssl.*\n", "", block).replace("https://10.0.0.1:7777", f"http://{node.endpoint()}")
