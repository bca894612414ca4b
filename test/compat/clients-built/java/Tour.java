import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.ClientBuilder;
import io.etcd.jetcd.Election;
import io.etcd.jetcd.KV;
import io.etcd.jetcd.KeyValue;
import io.etcd.jetcd.Watch;
import io.etcd.jetcd.common.exception.CompactedException;
import io.etcd.jetcd.common.exception.ErrorCode;
import io.etcd.jetcd.common.exception.EtcdException;
import io.etcd.jetcd.election.LeaderResponse;
import io.etcd.jetcd.kv.TxnResponse;
import io.etcd.jetcd.lease.LeaseKeepAliveResponse;
import io.etcd.jetcd.op.Cmp;
import io.etcd.jetcd.op.CmpTarget;
import io.etcd.jetcd.op.Op;
import io.etcd.jetcd.options.DeleteOption;
import io.etcd.jetcd.options.GetOption;
import io.etcd.jetcd.options.GetOption.SortOrder;
import io.etcd.jetcd.options.GetOption.SortTarget;
import io.etcd.jetcd.options.LeaseOption;
import io.etcd.jetcd.options.PutOption;
import io.etcd.jetcd.options.WatchOption;
import io.grpc.stub.StreamObserver;
import java.io.File;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import javax.net.ssl.SSLException;

/** Tests Java's jetcd, unchanged, with all of its main functions. For the environment and the expected output, see
   test/support/tour.py. */
public class Tour {
    static final long PATIENCE_S = 60; // only a hang takes this long

    interface Part {
        void go() throws Exception;
    }

    static final String USER = System.getenv("CORACLE_ETCD_USER"), ROOT = System.getenv("CORACLE_ETCD_ROOT");

    final Client client = connect(USER);
    final KV kv = client.getKVClient();

    Tour() throws SSLException {}

    static Client connect(String user) throws SSLException {
        String certificate = System.getenv("ETCDCTL_CERT"), scheme = certificate == null ? "http://" : "https://";
        ClientBuilder builder = Client.builder()
            .endpoints(Arrays.stream(System.getenv("CORACLE_ETCD_ENDPOINTS").split(",")).map(endpoint -> scheme + endpoint).toArray(String[]::new));
        if (user != null && !user.isEmpty()) {
            String[] parts = user.split(":");
            builder.user(bytes(parts[0])).password(bytes(parts[1]));
        }
        if (certificate != null) {
            builder.sslContext(context -> context
                .trustManager(new File(System.getenv("ETCDCTL_CACERT")))
                .keyManager(new File(certificate), new File(System.getenv("ETCDCTL_KEY"))));
        }
        return builder.build();
    }

    public static void main(String[] arguments) {
        int code = 1;
        try {
            Tour tour = new Tour();
            tour.part("keys", tour::keys);
            tour.part("transactions", tour::transactions);
            tour.part("watches", tour::watches);
            tour.part("leases", tour::leases);
            tour.part("locks", tour::locks);
            tour.part("elections", tour::elections);
            tour.part("errors", tour::errors);
            tour.part("leader-dies", tour::leaderDies);
            if (USER != null) {
                tour.part("permissions", tour::permissions);
            }
            code = 0;
        } catch (Throwable error) {
            error.printStackTrace();
        }
        System.exit(code); // otherwise the client's threads would keep the process alive
    }

    void part(String name, Part part) throws Exception {
        part.go();
        System.out.println("ok " + name);
    }

    static ByteSequence bytes(Object text) {
        return ByteSequence.from(text.toString(), StandardCharsets.UTF_8);
    }

    static <T> T get(CompletableFuture<T> reply) throws Exception {
        return reply.get(PATIENCE_S, TimeUnit.SECONDS);
    }

    static void equal(String what, Object got, Object want) {
        System.out.println("  " + what + ": " + got);
        if (!Objects.equals(got, want)) {
            throw new AssertionError(what + ": " + want + " was expected");
        }
    }

    static void expect_error(String what, String text, CompletableFuture<?> reply) throws Exception {
        try {
            get(reply);
        } catch (ExecutionException rejection) {
            System.out.println("  " + what + ": " + rejection.getCause());
            if (rejection.getMessage().contains(text)) {
                return;
            }
        }
        throw new AssertionError(what + ": '" + text + "' was expected");
    }

    static String pairs(List<KeyValue> kvs) {
        return kvs.stream().map(kv -> kv.getKey() + "=" + kv.getValue()).collect(Collectors.joining(" "));
    }

    long put(String key, Object value) throws Exception {
        return get(kv.put(bytes(key), bytes(value))).getHeader().getRevision();
    }

    /** Collects the events of a watch as text, and also an error or its end. */
    BlockingQueue<String> watch(String key, WatchOption.Builder options) {
        BlockingQueue<String> told = new LinkedBlockingQueue<>();
        client.getWatchClient().watch(bytes(key), options.build(), Watch.listener(response -> response.getEvents().forEach(event -> {
            String before = event.getPrevKV().getModRevision() == 0 ? "" : " before: " + event.getPrevKV().getValue();
            told.add(event.getEventType() + " " + pairs(List.of(event.getKeyValue())) + before);
        }), error -> {
            if (error instanceof EtcdException lost && lost.getErrorCode() == ErrorCode.UNAVAILABLE) {
                System.out.println("  the watch resumes after " + error); // jetcd reports a lost connection, and then reconnects
            } else {
                told.add(error instanceof CompactedException compacted ? "compacted at " + compacted.getCompactedRevision() : error.toString());
            }
        }));
        return told;
    }

    static WatchOption.Builder prefix() {
        return WatchOption.builder().isPrefix(true);
    }

    static List<String> take(BlockingQueue<String> told, int count) throws Exception {
        List<String> taken = new ArrayList<>();
        while (taken.size() < count) {
            taken.add(Objects.requireNonNull(told.poll(PATIENCE_S, TimeUnit.SECONDS), "timed out"));
        }
        return taken;
    }

    void keys() throws Exception {
        long first = put("keys/a", 1);
        put("keys/b", 2);
        put("keys/c", 3);
        equal("replaced", get(kv.put(bytes("keys/a"), bytes("one"), PutOption.builder().withPrevKV().build())).getPrevKv().getValue(), bytes(1));
        GetOption prefix = GetOption.builder().isPrefix(true).build();
        equal("a prefix", pairs(get(kv.get(bytes("keys/"), prefix)).getKvs()), "keys/a=one keys/b=2 keys/c=3");
        GetOption backwards = GetOption.builder().isPrefix(true).withSortField(SortTarget.KEY).withSortOrder(SortOrder.DESCEND).withLimit(2).build();
        equal("the last two", pairs(get(kv.get(bytes("keys/"), backwards)).getKvs()), "keys/c=3 keys/b=2");
        equal("a range", pairs(get(kv.get(bytes("keys/b"), GetOption.builder().withRange(bytes("keys/d")).build())).getKvs()), "keys/b=2 keys/c=3");
        equal("an old revision", pairs(get(kv.get(bytes("keys/a"), GetOption.builder().withRevision(first).build())).getKvs()), "keys/a=1");
        equal("counted", get(kv.get(bytes("keys/"), GetOption.builder().isPrefix(true).withCountOnly(true).build())).getCount(), 3L);
        equal("deleted", get(kv.delete(bytes("keys/"), DeleteOption.builder().isPrefix(true).build())).getDeleted(), 3L);
    }

    CompletableFuture<TxnResponse> create(String key, Object value) {
        return kv.txn()
            .If(new Cmp(bytes(key), Cmp.Op.EQUAL, CmpTarget.createRevision(0)))
            .Then(Op.put(bytes(key), bytes(value), PutOption.DEFAULT))
            .Else(Op.get(bytes(key), GetOption.DEFAULT))
            .commit();
    }

    void transactions() throws Exception {
        equal("created", get(create("txn/a", 1)).isSucceeded(), true);
        TxnResponse again = get(create("txn/a", 2));
        equal("not created again", again.isSucceeded() + " " + pairs(again.getGetResponses().get(0).getKvs()), "false txn/a=1");
        equal("two compares", get(kv.txn()
            .If(new Cmp(bytes("txn/a"), Cmp.Op.EQUAL, CmpTarget.value(bytes(1))), new Cmp(bytes("txn/a"), Cmp.Op.LESS, CmpTarget.version(2)))
            .Then(Op.delete(bytes("txn/a"), DeleteOption.DEFAULT)).commit()).isSucceeded(), true);
    }

    void watches() throws Exception {
        long start = put("watch/a", 0);
        BlockingQueue<String> live = watch("watch/", prefix().withPrevKV(true).withRevision(start + 1));
        put("watch/a", 1);
        put("watch/b", 1);
        get(kv.delete(bytes("watch/a")));
        equal("live", take(live, 3), List.of("PUT watch/a=1 before: 0", "PUT watch/b=1", "DELETE watch/a= before: 1"));
        equal("deletes from the past", take(watch("watch/", prefix().withNoPut(true).withRevision(start)), 1), List.of("DELETE watch/a="));
    }

    void leases() throws Exception {
        long shorter = get(client.getLeaseClient().grant(2)).getID();
        long kept = get(client.getLeaseClient().grant(3)).getID();
        long start = get(kv.put(bytes("lease/short"), bytes(""), PutOption.builder().withLeaseId(shorter).build())).getHeader().getRevision();
        get(kv.put(bytes("lease/kept"), bytes(""), PutOption.builder().withLeaseId(kept).build()));
        BlockingQueue<String> renewals = new LinkedBlockingQueue<>();
        var keeping = client.getLeaseClient().keepAlive(kept, new StreamObserver<LeaseKeepAliveResponse>() {
            public void onNext(LeaseKeepAliveResponse response) {
                renewals.add("renewed for " + response.getTTL());
            }

            public void onError(Throwable error) {
                renewals.add(error.toString());
            }

            public void onCompleted() {
                renewals.add("completed");
            }
        });
        BlockingQueue<String> deletes = watch("lease/", prefix().withNoPut(true).withRevision(start));
        equal("expired", take(deletes, 1), List.of("DELETE lease/short="));
        equal("renewed", take(renewals, 4), List.of("renewed for 3", "renewed for 3", "renewed for 3", "renewed for 3"));
        var left = get(client.getLeaseClient().timeToLive(kept, LeaseOption.builder().withAttachedKeys().build()));
        equal("its key", left.getGrantedTTL() + " " + left.getKeys(), "3 [lease/kept]");
        equal("gone", get(client.getLeaseClient().timeToLive(shorter, LeaseOption.DEFAULT)).getTTL(), -1L);
        keeping.close();
        get(client.getLeaseClient().revoke(kept));
        equal("revoked", take(deletes, 1), List.of("DELETE lease/kept="));
    }

    long lease() throws Exception {
        return get(client.getLeaseClient().grant(PATIENCE_S)).getID();
    }

    void locks() throws Exception {
        ByteSequence held = get(client.getLockClient().lock(bytes("locks/a"), lease())).getKey();
        long other = lease();
        var waiting = client.getLockClient().lock(bytes("locks/a"), other);
        while (get(kv.get(bytes("locks/a/"), GetOption.builder().isPrefix(true).build())).getCount() < 2) {
            Thread.sleep(20);
        }
        equal("while it is held, another one has it", waiting.isDone(), false);
        get(client.getLockClient().unlock(held));
        get(waiting);
        get(client.getLeaseClient().revoke(other));
        equal("left after the lease expired", get(kv.get(bytes("locks/a/"), GetOption.builder().isPrefix(true).build())).getCount(), 0L);
    }

    void elections() throws Exception {
        Election election = client.getElectionClient();
        ByteSequence name = bytes("election");
        expect_error("nobody", "NoLeaderException", election.leader(name));
        var first = get(election.campaign(name, lease(), bytes("first"))).getLeader();
        BlockingQueue<String> observed = new LinkedBlockingQueue<>();
        election.observe(name, new Election.Listener() {
            public void onNext(LeaderResponse response) {
                observed.add(response.getKv().getValue().toString());
            }

            public void onError(Throwable error) {
                observed.add(error.toString());
            }

            public void onCompleted() {
                observed.add("completed");
            }
        });
        equal("elected", take(observed, 1), List.of("first"));
        var second = election.campaign(name, lease(), bytes("second"));
        get(election.proclaim(first, bytes("first again")));
        equal("proclaimed", take(observed, 1), List.of("first again"));
        get(election.resign(first));
        get(second);
        equal("then elected", get(election.leader(name)).getKv().getValue(), bytes("second"));
        equal("observed", take(observed, 1), List.of("second"));
    }

    void errors() throws Exception {
        long old = put("errors", 1);
        long now = put("errors", 2);
        try (Client root = connect(ROOT)) {
            get(root.getKVClient().compact(now));
        }
        expect_error("what was compacted", "required revision has been compacted", kv.get(bytes("errors"), GetOption.builder().withRevision(old).build()));
        expect_error("the future", "required revision is a future revision", kv.get(bytes("errors"), GetOption.builder().withRevision(now + 1000).build()));
        expect_error("an empty key", "key is not provided", kv.put(bytes(""), bytes("")));
        expect_error("a lease that isn't there", "requested lease not found",
            kv.put(bytes("errors"), bytes(""), PutOption.builder().withLeaseId(4711).build()));
        Op put = Op.put(bytes("errors"), bytes(""), PutOption.DEFAULT);
        expect_error("a key twice", "duplicate key given in txn request", kv.txn().Then(put, put).commit());
        equal("a watch of what was compacted", take(watch("errors", WatchOption.builder().withRevision(old)), 1), List.of("compacted at " + now));
        equal("members", get(client.getClusterClient().listMember()).getMembers().size(), 3);
    }

    /** Creates a hundred keys, one after the other. The leader dies halfway. A watcher must still see each key once, in order. */
    void leaderDies() throws Exception {
        final int count = 100;
        ByteSequence held = get(client.getLockClient().lock(bytes("dies-lock"), lease())).getKey();
        BlockingQueue<String> told = watch("dies/", prefix());
        List<String> wanted = IntStream.range(0, count).mapToObj(i -> String.format("PUT dies/%03d=%d", i, i)).toList();
        for (int i = 0; i < count; i++) {
            for (boolean done = false; !done;) {
                try {
                    get(create(String.format("dies/%03d", i), i)); // if the key exists, an earlier attempt without a response created it
                    done = true;
                } catch (ExecutionException error) {
                    System.out.println("  again after " + error.getCause());
                    Thread.sleep(100);
                }
            }
            if (i == count / 2) {
                nemesis("/kill-leader");
            }
        }
        equal("each seen once, in order", take(told, count).equals(wanted), true);
        equal("the lock is still held", get(kv.get(held)).getCount(), 1L);
        nemesis("/restart");
        get(client.getLockClient().unlock(held));
    }

    void permissions() throws Exception {
        String denied = "permission denied";
        expect_error("a hidden key", denied, kv.get(bytes("HIDDEN")));
        expect_error("all keys", denied, kv.get(bytes("\0"), GetOption.builder().withRange(bytes("\0")).build()));
        expect_error("changing it", denied, kv.put(bytes("HIDDEN"), bytes(2)));
        expect_error("deleting it", denied, kv.delete(bytes("H"), DeleteOption.builder().isPrefix(true).build()));
        expect_error("a branch that isn't taken", denied, kv.txn().Else(Op.get(bytes("HIDDEN"), GetOption.DEFAULT)).commit());
        try (Client root = connect(ROOT); Client intruder = connect("visitor:guessed")) {
            equal("what root sees", pairs(get(root.getKVClient().get(bytes("HIDDEN"))).getKvs()), "HIDDEN=1");
            expect_error("a wrong password", "UNAUTHENTICATED", intruder.getKVClient().get(bytes("permissions")));
        }
    }

    static void nemesis(String path) throws Exception {
        var request = HttpRequest.newBuilder(URI.create(System.getenv("CORACLE_ETCD_NEMESIS") + path)).POST(HttpRequest.BodyPublishers.noBody()).build();
        var reply = HttpClient.newHttpClient().send(request, HttpResponse.BodyHandlers.ofString());
        equal(path, reply.statusCode(), 200);
    }
}
