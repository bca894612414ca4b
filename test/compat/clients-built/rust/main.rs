//! Tests Rust's etcd-client, unchanged. For the environment and the expected output, see test/support/tour.py.

use std::fmt::Debug;
use std::time::Duration;

use etcd_client::*;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{sleep, timeout};

const PATIENCE: Duration = Duration::from_secs(60); // only a hang takes this long

type Result<T> = std::result::Result<T, Error>;
type Done = std::result::Result<(), Box<dyn std::error::Error>>;

fn equal<T: PartialEq + Debug>(what: &str, got: T, want: T) {
    println!("  {what}: {got:?}");
    assert_eq!(got, want, "{what}");
}

fn expect_error<T: Debug>(what: &str, text: &str, reply: Result<T>) {
    let rejection = reply.expect_err(what).to_string();
    println!("  {what}: {rejection}");
    assert!(rejection.contains(text), "{what}: '{text}' was expected");
}

fn pairs(kvs: &[KeyValue]) -> String {
    let texts = kvs.iter().map(|kv| format!("{}={}", kv.key_str().unwrap(), kv.value_str().unwrap()));
    texts.collect::<Vec<_>>().join(" ")
}

fn revision(header: Option<&ResponseHeader>) -> i64 {
    header.expect("a header").revision()
}

/// Returns the next events as text.
async fn take(stream: &mut WatchStream, count: usize) -> Result<Vec<String>> {
    let mut events = Vec::new();
    while events.len() < count {
        let response = stream.message().await?.expect("a watch continues");
        assert!(!response.canceled(), "{}", response.cancel_reason());
        for event in response.events() {
            let before = event.prev_kv().map_or(String::new(), |kv| format!(" before: {}", kv.value_str().unwrap()));
            events.push(format!("{:?} {}{before}", event.event_type(), pairs(&[event.kv().unwrap().clone()])));
        }
    }
    Ok(events)
}

async fn keys(etcd: &mut Client) -> Done {
    let first = revision(etcd.put("keys/a", "1", None).await?.header());
    for (key, value) in [("keys/b", "2"), ("keys/c", "3")] {
        etcd.put(key, value, None).await?;
    }
    let replaced = etcd.put("keys/a", "one", Some(PutOptions::new().with_prev_key())).await?;
    equal("replaced", pairs(&[replaced.prev_key().unwrap().clone()]), "keys/a=1".into());
    let prefix = || GetOptions::new().with_prefix();
    equal("a prefix", pairs(etcd.get("keys/", Some(prefix())).await?.kvs()), "keys/a=one keys/b=2 keys/c=3".into());
    let backwards = prefix().with_sort(SortTarget::Key, SortOrder::Descend).with_limit(2);
    let two = etcd.get("keys/", Some(backwards)).await?;
    equal("the last two", (pairs(two.kvs()), two.more(), two.count()), ("keys/c=3 keys/b=2".into(), true, 3));
    let range = GetOptions::new().with_range("keys/d");
    equal("a range", pairs(etcd.get("keys/b", Some(range)).await?.kvs()), "keys/b=2 keys/c=3".into());
    let old = GetOptions::new().with_revision(first);
    equal("an old revision", pairs(etcd.get("keys/a", Some(old)).await?.kvs()), "keys/a=1".into());
    equal("counted", etcd.get("keys/", Some(prefix().with_count_only())).await?.count(), 3);
    let deleted = etcd.delete("keys/", Some(DeleteOptions::new().with_prefix().with_prev_key())).await?;
    equal("deleted", (deleted.deleted(), pairs(deleted.prev_kvs())), (3, "keys/a=one keys/b=2 keys/c=3".into()));
    Ok(())
}

async fn transactions(etcd: &mut Client) -> Done {
    let create = || {
        Txn::new()
            .when([Compare::create_revision("txn/a", CompareOp::Equal, 0)])
            .and_then([TxnOp::put("txn/a", "1", None)])
            .or_else([TxnOp::get("txn/a", None)])
    };
    equal("created", etcd.txn(create()).await?.succeeded(), true);
    let again = etcd.txn(create()).await?;
    match &again.op_responses()[0] {
        TxnOpResponse::Get(got) => equal("not created again", (again.succeeded(), pairs(got.kvs())), (false, "txn/a=1".into())),
        other => panic!("{other:?}"),
    }
    let both = [Compare::value("txn/a", CompareOp::Equal, "1"), Compare::version("txn/a", CompareOp::Less, 2)];
    let inner = Txn::new().and_then([TxnOp::delete("txn/a", None)]);
    let outer = Txn::new().when(both).and_then([TxnOp::txn(inner)]);
    equal("two compares, and a transaction within", etcd.txn(outer).await?.succeeded(), true);
    equal("deleted there", etcd.get("txn/a", None).await?.count(), 0);
    Ok(())
}

async fn watches(etcd: &mut Client) -> Done {
    let start = revision(etcd.put("watch/a", "0", None).await?.header());
    let prefix = || WatchOptions::new().with_prefix();
    let mut live = etcd.watch("watch/", Some(prefix().with_prev_key().with_start_revision(start + 1))).await?;
    equal("created", live.message().await?.unwrap().created(), true);
    etcd.put("watch/a", "1", None).await?;
    etcd.put("watch/b", "1", None).await?;
    let last = revision(etcd.delete("watch/a", None).await?.header());
    let events = ["Put watch/a=1 before: 0", "Put watch/b=1", "Delete watch/a= before: 1"].map(String::from);
    equal("live", take(&mut live, 3).await?, events.to_vec());
    live.request_progress().await?;
    equal("progress", revision(live.message().await?.unwrap().header()) >= last, true);
    let deletes = prefix().with_start_revision(start).with_filters([WatchFilterType::NoPut]);
    let mut past = etcd.watch("watch/", Some(deletes)).await?;
    equal("deletes from the past", take(&mut past, 1).await?, vec!["Delete watch/a=".into()]);
    Ok(())
}

async fn leases(etcd: &mut Client) -> Done {
    let short = etcd.lease_grant(2, None).await?.id();
    let kept = etcd.lease_grant(3, None).await?.id();
    let long = etcd.lease_grant(500, None).await?.id();
    let mut start = 0;
    for (key, lease) in [("lease/short", short), ("lease/kept", kept), ("lease/long", long)] {
        start = revision(etcd.put(key, "", Some(PutOptions::new().with_lease(lease))).await?.header());
    }
    let left = etcd.lease_time_to_live(long, Some(LeaseTimeToLiveOptions::new().with_keys())).await?;
    equal("granted", (left.granted_ttl(), left.keys().to_vec()), (500, vec![b"lease/long".to_vec()]));
    let (mut renewer, mut renewals) = etcd.lease_keep_alive(kept).await?;
    let mut deletes = etcd.watch("lease/", Some(WatchOptions::new().with_prefix().with_start_revision(start + 1))).await?;
    let expired = loop {
        renewer.keep_alive().await?;
        assert_eq!(renewals.message().await?.unwrap().ttl(), 3);
        if let Ok(events) = timeout(Duration::from_millis(500), take(&mut deletes, 1)).await {
            break events?;
        }
    };
    equal("expired while another was renewed", expired, vec!["Delete lease/short=".into()]);
    equal("gone", etcd.lease_time_to_live(short, None).await?.ttl(), -1);
    let listed: Vec<_> = etcd.leases().await?.leases().iter().map(|lease| lease.id()).collect();
    equal("listed", listed.contains(&kept) && listed.contains(&long), true);
    etcd.lease_revoke(long).await?;
    equal("revoked", take(&mut deletes, 1).await?, vec!["Delete lease/long=".into()]);
    etcd.lease_revoke(kept).await?;
    Ok(())
}

async fn locks(etcd: &mut Client) -> Done {
    let key = etcd.lock("locks/a", None).await?.key().to_vec();
    let mut other = etcd.clone();
    let waiting = tokio::spawn(async move {
        let key = other.lock("locks/a", None).await?.key().to_vec();
        other.unlock(key).await
    });
    while etcd.get("locks/a/", Some(GetOptions::new().with_prefix().with_count_only())).await?.count() < 2 {
        sleep(Duration::from_millis(20)).await;
    }
    equal("another one has it", waiting.is_finished(), false);
    etcd.unlock(key).await?;
    waiting.await??;
    equal("left over", etcd.get("locks/a/", Some(GetOptions::new().with_prefix())).await?.count(), 0);
    Ok(())
}

async fn elections(etcd: &mut Client) -> Done {
    let lease = etcd.lease_grant(60, None).await?.id();
    let second_lease = etcd.lease_grant(60, None).await?.id();
    expect_error("nobody", "election: no leader", etcd.leader("election").await);
    let first = etcd.campaign("election", "first", lease).await?.take_leader().unwrap();
    let mut observer = etcd.observe("election").await?;
    equal("elected", pairs(&[observer.message().await?.unwrap().take_kv().unwrap()]).ends_with("=first"), true);
    let mut other = etcd.clone();
    let second = tokio::spawn(async move { other.campaign("election", "second", second_lease).await });
    etcd.proclaim("first again", Some(ProclaimOptions::new().with_leader(first.clone()))).await?;
    equal("proclaimed", pairs(&[observer.message().await?.unwrap().take_kv().unwrap()]).ends_with("=first again"), true);
    etcd.resign(Some(ResignOptions::new().with_leader(first))).await?;
    equal("then elected", second.await??.leader().unwrap().lease(), second_lease);
    equal("the leader", etcd.leader("election").await?.kv().unwrap().value_str()?.to_string(), "second".into());
    Ok(())
}

async fn errors(etcd: &mut Client) -> Done {
    let old = revision(etcd.put("errors", "1", None).await?.header());
    let now = revision(etcd.put("errors", "2", None).await?.header());
    connect(user("ROOT")).await?.compact(now, None).await?;
    let at = |revision| Some(GetOptions::new().with_revision(revision));
    expect_error("what was compacted", "mvcc: required revision has been compacted", etcd.get("errors", at(old)).await);
    expect_error("the future", "mvcc: required revision is a future revision", etcd.get("errors", at(now + 1000)).await);
    expect_error("an empty key", "key is not provided", etcd.put("", "", None).await);
    let lost = Some(PutOptions::new().with_lease(4711));
    expect_error("a lease that isn't there", "requested lease not found", etcd.put("errors", "", lost).await);
    let twice = Txn::new().and_then([TxnOp::put("errors", "1", None), TxnOp::put("errors", "2", None)]);
    expect_error("a key twice", "duplicate key given in txn request", etcd.txn(twice).await);
    let mut late = etcd.watch("errors", Some(WatchOptions::new().with_start_revision(old))).await?;
    let end = loop {
        let response = late.message().await?.unwrap();
        if response.canceled() {
            break response.compact_revision();
        }
    };
    equal("a watch of it ends, compacted at", end, now);
    equal("members", etcd.member_list().await?.members().len(), 3);
    Ok(())
}

/// Repeats a call, because the client still sends some requests to the dead member.
macro_rules! retry {
    ($call:expr) => {
        loop {
            match $call.await {
                Ok(reply) => break reply,
                Err(error) => println!("  again after {error}"),
            }
            sleep(Duration::from_millis(100)).await;
        }
    };
}

/// Creates a hundred keys, one after the other. The leader dies halfway. A watcher must still see each key once, in order.
async fn leader_dies(etcd: &mut Client) -> Done {
    const COUNT: usize = 100;
    let lease = etcd.lease_grant(60, None).await?.id();
    let lock = etcd.lock("dies-lock", Some(LockOptions::new().with_lease(lease))).await?;
    let start = revision(lock.header()) + 1;
    let watching = tokio::spawn(follow(etcd.clone(), start, COUNT));
    for i in 0..COUNT {
        let key = format!("dies/{i:03}");
        let create = Txn::new()
            .when([Compare::create_revision(key.clone(), CompareOp::Equal, 0)])
            .and_then([TxnOp::put(key, "", None)]);
        // If the key exists, an earlier attempt without a response created it.
        retry!(etcd.txn(create.clone()));
        if i == COUNT / 2 {
            nemesis("/kill-leader").await?;
        }
    }
    let seen = watching.await?;
    equal("each seen once, in order", seen == (0..COUNT).map(|i| format!("dies/{i:03}")).collect::<Vec<_>>(), true);
    equal("the lock is still held", retry!(etcd.get(lock.key(), None)).count(), 1);
    nemesis("/restart").await?;
    retry!(etcd.unlock(lock.key()));
    Ok(())
}

/// Follows the keys. If a watch ends because its member died, resumes it from the last revision seen.
async fn follow(mut etcd: Client, mut revision: i64, count: usize) -> Vec<String> {
    let mut seen = Vec::new();
    while seen.len() < count {
        let options = WatchOptions::new().with_prefix().with_start_revision(revision);
        let Ok(mut stream) = etcd.watch("dies/", Some(options)).await else {
            sleep(Duration::from_millis(100)).await;
            continue;
        };
        while let Ok(Some(response)) = stream.message().await {
            for event in response.events() {
                let kv = event.kv().unwrap();
                revision = kv.mod_revision() + 1;
                seen.push(kv.key_str().unwrap().to_string());
            }
            if seen.len() >= count || response.canceled() {
                break;
            }
        }
    }
    seen
}

async fn nemesis(path: &str) -> Done {
    let url = std::env::var("CORACLE_ETCD_NEMESIS")?;
    let host = url.trim_start_matches("http://");
    let mut connection = tokio::net::TcpStream::connect(host).await?;
    let request = format!("POST {path} HTTP/1.1\r\nHost: {host}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n");
    connection.write_all(request.as_bytes()).await?;
    let mut reply = String::new();
    connection.read_to_string(&mut reply).await?;
    assert!(reply.split(' ').nth(1) == Some("200"), "{reply}");
    Ok(())
}

async fn permissions(etcd: &mut Client) -> Done {
    let denied = "permission denied";
    expect_error("a hidden key", denied, etcd.get("HIDDEN", None).await);
    expect_error("all keys", denied, etcd.get("", Some(GetOptions::new().with_all_keys())).await);
    expect_error("changing it", denied, etcd.put("HIDDEN", "2", None).await);
    expect_error("deleting it", denied, etcd.delete("H", Some(DeleteOptions::new().with_prefix())).await);
    let untaken = Txn::new().or_else([TxnOp::get("HIDDEN", None)]);
    expect_error("a branch that isn't taken", denied, etcd.txn(untaken).await);
    let seen = connect(user("ROOT")).await?.get("HIDDEN", None).await?;
    equal("what root sees", pairs(seen.kvs()), "HIDDEN=1".into());
    expect_error("a wrong password", "authentication failed", connect(Some("visitor:guessed".into())).await.map(|_| ()));
    Ok(())
}

/// Returns "NAME:PASSWORD" of the USER or ROOT, if there are users.
fn user(who: &str) -> Option<String> {
    std::env::var(format!("CORACLE_ETCD_{who}")).ok().filter(|user| !user.is_empty())
}

async fn connect(user: Option<String>) -> Result<Client> {
    let endpoints = std::env::var("CORACLE_ETCD_ENDPOINTS").unwrap();
    let mut options = ConnectOptions::new().with_keep_alive(Duration::from_secs(2), Duration::from_secs(2)).with_timeout(PATIENCE);
    if let Some((name, password)) = user.as_ref().and_then(|user| user.split_once(':')) {
        options = options.with_user(name, password);
    }
    if std::env::var("ETCDCTL_CERT").is_ok() {
        let file = |name| std::fs::read(std::env::var(name).unwrap()).unwrap();
        let own = Identity::from_pem(file("ETCDCTL_CERT"), file("ETCDCTL_KEY"));
        options = options.with_tls(TlsOptions::new().ca_certificate(Certificate::from_pem(file("ETCDCTL_CACERT"))).identity(own));
    }
    Client::connect(endpoints.split(',').collect::<Vec<_>>(), Some(options)).await
}

#[tokio::main]
async fn main() -> Done {
    let etcd = &mut connect(user("USER")).await?;
    macro_rules! tour {
        ($($part:ident)*) => {$(
            timeout(2 * PATIENCE, $part(etcd)).await??;
            println!("ok {}", stringify!($part).replace('_', "-"));
        )*};
    }
    tour!(keys transactions watches leases locks elections errors);
    if user("USER").is_some() {
        tour!(permissions);
    }
    tour!(leader_dies); // runs last, because the client keeps trying the dead member for some time
    Ok(())
}
