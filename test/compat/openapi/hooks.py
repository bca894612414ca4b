"""Rules for valid requests that no schema can express: a branch of a transaction may change a key only once, and some
parameters exclude each other."""

import base64
import re

import schemathesis


def exceeds_64_bits(lease):
    return isinstance(lease, str) and bool(re.fullmatch(r"-?[0-9]{19}", lease)) and not -(2**63) <= int(lease) < 2**63


def decoded(op, name):
    """Returns the key or the prefix, or None if the operation has no valid one."""
    try:
        return op[name].encode() if name in op else base64.b64decode(op[f"{name}_base64"])
    except (AttributeError, KeyError, TypeError, ValueError):
        return None


def breaks_a_rule(branch):
    ops = [op for op in branch if isinstance(op, dict) and op.get("op") != "get"] if isinstance(branch, list) else []
    keys = [key for op in ops if (key := decoded(op, "k"))]
    prefixes = tuple(prefix for op in ops if (prefix := decoded(op, "prefix")))
    return len(set(keys)) < len(keys) or any(key.startswith(prefixes) for key in keys) or any(exceeds_64_bits(op.get("lease")) for op in ops)


@schemathesis.hook.apply_to(operation_id="transact")
def filter_case(context, case):
    return not isinstance(case.body, dict) or not any(breaks_a_rule(case.body.get(name)) for name in ("then", "else"))


@schemathesis.hook("filter_case").apply_to(operation_id=["listKeys", "getKey", "listChanges"])
def has_no_rival_parameters(context, case):
    """schemathesis.toml gives each request a revision, which excludes `at`."""
    names = set(case.query or ())
    return "at" not in names and not {"key", "prefix"} <= names


@schemathesis.hook("filter_case").apply_to(operation_id=["putKey", "putPair"])
def has_no_ttl_beside_a_lease(context, case):
    query = case.query or {}
    return not ("lease" in query and "ttl" in query) and not exceeds_64_bits(query.get("lease"))


@schemathesis.hook
def before_call(context, case, kwargs):
    """The node connects to members that are added, so their hosts are replaced with a local address."""
    urls = case.body.get("peer_urls") if isinstance(case.body, dict) else None
    if isinstance(urls, list):
        host = re.compile(r"^(https?://)?([\w.-]+|\[.*\])(?=:\d+$)")
        case.body["peer_urls"] = [host.sub(r"\g<1>127.0.0.9", url) if isinstance(url, str) else url for url in urls]
    # A quota must not reject the keys of the other operations.
    if case.path == "/v1/quotas" and isinstance(case.query, dict) and isinstance(prefix := case.query.get("prefix"), str) and prefix:
        case.query["prefix"] = f"only-quotas/{prefix}"
