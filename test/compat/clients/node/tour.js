// Tests Node's etcd3, unchanged, with all of its main functions. For the environment and the expected output, see test/support/tour.py.
'use strict';

const { once } = require('node:events');
const { readFileSync } = require('node:fs');
const { setTimeout: sleep } = require('node:timers/promises');
const { isDeepStrictEqual } = require('node:util');
const { Etcd3, EtcdLeaseInvalidError, EtcdLockFailedError, isRecoverableError } = require('etcd3');

const PATIENCE_S = 60; // only a hang takes this long
const SHORT_TTL = 8; // for leases that may expire; it outlasts a stall of a busy machine
const hosts = process.env.CORACLE_ETCD_ENDPOINTS.split(',');
const [USER, ROOT] = [process.env.CORACLE_ETCD_USER, process.env.CORACLE_ETCD_ROOT];
const [rootCertificate, certChain, privateKey] = ['CACERT', 'CERT', 'KEY'].map((name) => {
  const file = process.env[`ETCDCTL_${name}`];
  return file && readFileSync(file);
});
const credentials = rootCertificate && { rootCertificate, certChain, privateKey };
const etcd = connect(USER);

function connect(user) {
  if (!user) return new Etcd3({ hosts, credentials });
  const [username, password] = user.split(':');
  return new Etcd3({ hosts, credentials, auth: { username, password } });
}

function equal(what, got, want) {
  console.log(`  ${what}: ${JSON.stringify(got)}`);
  if (!isDeepStrictEqual(got, want)) throw new Error(`${what}: ${JSON.stringify(want)} was expected`);
}

async function expect_error(what, call, kind, text) {
  const rejection = await call().then(
    () => null,
    (error) => error,
  );
  console.log(`  ${what}: ${rejection}`);
  if (!(rejection instanceof kind) || !rejection.message.includes(text)) throw new Error(`${what}: ${kind.name}, '${text}' was expected`);
}

// Collects the events of a watcher as text. `take(n)` waits for the next n of them.
function listen(watcher) {
  const events = [];
  let wake = () => {};
  const told = (kind) => (kv, before) => {
    events.push(`${kind} ${kv.key}=${kv.value}${before ? ` before: ${before.value}` : ''}`);
    wake();
  };
  watcher.on('put', told('put')).on('delete', told('delete'));
  return async function take(count) {
    while (events.length < count) await new Promise((resolve) => (wake = resolve));
    return events.splice(0, count);
  };
}

async function keys() {
  const first = await etcd.put('keys/a').value('1');
  for (const [key, value] of [['keys/b', 2], ['keys/c', 3]]) await etcd.put(key).value(value);
  const replaced = await etcd.put('keys/a').value('one').getPrevious();
  equal('replaced', String(replaced.value), '1');
  equal('a key', await etcd.get('keys/a').string(), 'one');
  equal("a key that isn't there", await etcd.get('keys/none'), null);
  equal('a prefix', await etcd.getAll().prefix('keys/').strings(), { 'keys/a': 'one', 'keys/b': '2', 'keys/c': '3' });
  equal('the last two', await etcd.getAll().prefix('keys/').sort('Key', 'Descend').limit(2).keys(), ['keys/c', 'keys/b']);
  equal('a range', await etcd.getAll().inRange({ start: 'keys/b', end: 'keys/d' }).numbers(), { 'keys/b': 2, 'keys/c': 3 });
  equal('counted', await etcd.getAll().prefix('keys/').count(), 3);
  equal('an old revision', await etcd.get('keys/a').revision(first.header.revision).string(), '1');
  equal('in a namespace', await etcd.namespace('keys/').get('b').string(), '2');
  equal('deleted', (await etcd.delete().key('keys/b').getPrevious()).map((kv) => String(kv.value)), ['2']);
  equal('deleted with the prefix', (await etcd.delete().prefix('keys/')).deleted, '2');
}

async function transactions() {
  const create = () => etcd.if('txn/a', 'Create', '==', 0).then(etcd.put('txn/a').value('1')).else(etcd.get('txn/a')).commit();
  equal('created', (await create()).succeeded, true);
  const again = await create();
  equal('not created again', [again.succeeded, String(again.responses[0].response_range.kvs[0].value)], [false, '1']);
  const both = await etcd.if('txn/a', 'Value', '==', '1').and('txn/a', 'Version', '<', 2).then(etcd.delete().key('txn/a')).commit();
  equal('two compares', both.succeeded, true);

  // Several clients move money at once, in software transactions. The sum must not change. With the default isolation (0), a
  // transaction can't write two keys that it has read.
  await Promise.all([0, 1, 2].map((i) => etcd.put(`txn/account/${i}`).value(100)));
  const move = (from, to) =>
    etcd.stm({ retries: 100, isolation: 1 }).transact(async (tx) => {
      const [less, more] = [await tx.get(`txn/account/${from}`).number(), await tx.get(`txn/account/${to}`).number()];
      await tx.put(`txn/account/${from}`).value(less - 1);
      await tx.put(`txn/account/${to}`).value(more + 1);
    });
  await Promise.all([0, 1, 2, 0, 1, 2].map((i) => move(i, (i + 1) % 3)));
  const sum = Object.values(await etcd.getAll().prefix('txn/account/').numbers()).reduce((a, b) => a + b);
  equal('the sum of the accounts', sum, 300);
}

async function watches() {
  const start = (await etcd.put('watch/a').value('0')).header.revision;
  // Watches from a given revision, because one member may lag behind what another one has already acknowledged.
  const live = await etcd.watch().prefix('watch/').startRevision(String(Number(start) + 1)).withPreviousKV().create();
  const deletes = await etcd.watch().prefix('watch/').only('delete').create();
  const [takeLive, takeDeletes] = [listen(live), listen(deletes)];
  await etcd.put('watch/a').value('1');
  await etcd.put('watch/b').value('1');
  await etcd.delete().key('watch/a');
  equal('live', await takeLive(3), ['put watch/a=1 before: 0', 'put watch/b=1', 'delete watch/a= before: 1']);
  equal('only deletes', await takeDeletes(1), ['delete watch/a=']);
  const past = etcd.watch().prefix('watch/').startRevision(start).watcher();
  equal('from the past', await listen(past)(4), ['put watch/a=0', 'put watch/a=1', 'put watch/b=1', 'delete watch/a=']);
  for (const watcher of [live, deletes, past]) await watcher.cancel();
}

async function leases() {
  const deletes = await etcd.watch().prefix('lease/').only('delete').create();
  const take = listen(deletes);
  const kept = etcd.lease(SHORT_TTL);
  await kept.put('lease/kept').value('');
  const short = etcd.lease(SHORT_TTL, { autoKeepAlive: false }); // without renewals, `kept` would expire first
  await short.put('lease/short').value('');
  const renewed = once(kept, 'keepaliveSucceeded');
  equal('expired', await take(1), ['delete lease/short=']);
  equal('renewed', (await renewed)[0].TTL, String(SHORT_TTL));
  equal('the one that was renewed', await etcd.getAll().prefix('lease/').keys(), ['lease/kept']);
  equal('renewed on request', (await kept.keepaliveOnce()).TTL, String(SHORT_TTL));
  await kept.revoke();
  equal('revoked', await take(1), ['delete lease/kept=']);
  await expect_error('renewing one that is gone', () => short.keepaliveOnce(), EtcdLeaseInvalidError, '');
  await deletes.cancel();
}

async function locks() {
  const held = await etcd.lock('locks/held').ttl(PATIENCE_S).acquire();
  await expect_error('taken twice', () => etcd.lock('locks/held').acquire(), EtcdLockFailedError, '');
  await held.release();
  equal('taken after that', await etcd.lock('locks/held').do(() => 'done'), 'done');
}

async function elections() {
  const election = etcd.election('tour', PATIENCE_S);
  equal('nobody', await election.leader(), undefined);
  const first = election.campaign('first');
  await first.wait();
  const observer = await election.observe();
  equal('elected', observer.leader(), 'first');
  const second = election.campaign('second');
  await second.getCampaignKey();
  const proclaimed = once(observer, 'change');
  await first.proclaim('first again');
  equal('proclaimed', (await proclaimed)[0], 'first again');
  const elected = second.wait(); // must be called before the election: a later call may miss it
  await first.resign();
  await elected;
  equal('then elected', await election.leader(), 'second');
  await second.resign();
  await observer.cancel();
}

async function errors() {
  const old = (await etcd.put('errors').value('1')).header.revision;
  const now = (await etcd.put('errors').value('2')).header.revision;
  const root = connect(ROOT);
  await root.kv.compact({ revision: now });
  root.close();
  await expect_error('what was compacted', () => etcd.get('errors').revision(old).exec(), Error, 'required revision has been compacted');
  await expect_error('the future', () => etcd.get('errors').revision(Number(now) + 1000).exec(), Error, 'required revision is a future revision');
  await expect_error('an empty key', () => etcd.put('').value('').exec(), Error, 'key is not provided');
  await expect_error("a lease that isn't there", () => etcd.put('errors').lease(4711).value('').exec(), EtcdLeaseInvalidError, '');
  const twice = () => etcd.if('errors', 'Version', '>', 0).then(etcd.put('errors').value(1), etcd.put('errors').value(2)).commit();
  await expect_error('a key twice', twice, Error, 'duplicate key given in txn request');
  equal('members', (await etcd.cluster.memberList({})).members.length, 3);
}

// Creates a hundred keys, one after the other. The leader dies halfway. A watcher must still see each key once, in order.
async function leaderDies() {
  const count = 100;
  const name = (i) => `dies/${String(i).padStart(3, '0')}`;
  const lease = etcd.lease(PATIENCE_S);
  await lease.put('dies-lease').value('');
  const take = listen(await etcd.watch().prefix('dies/').create());
  for (let i = 0; i < count; i++) {
    for (;;) {
      try {
        await etcd.if(name(i), 'Create', '==', 0).then(etcd.put(name(i)).value('')).commit(); // an earlier attempt without a response may have created it
        break;
      } catch (error) {
        console.log(`  again after ${error}`);
        if (!isRecoverableError(error) && !/no leader|leader changed|timed out/.test(error.message)) throw error;
        await sleep(100);
      }
    }
    if (i === count / 2) await nemesis('/kill-leader');
  }
  const seen = await take(count);
  equal('each seen once, in order', isDeepStrictEqual(seen, seen.map((_, i) => `put ${name(i)}=`)), true);
  equal('the lease lives', await etcd.get('dies-lease').exists(), true);
  await nemesis('/restart');
  await lease.revoke();
  equal('and ends when it is told to', await etcd.get('dies-lease').exists(), false);
}

async function permissions() {
  const denied = 'permission denied';
  await expect_error('a hidden key', () => etcd.get('HIDDEN').exec(), Error, denied);
  await expect_error('all keys', () => etcd.getAll().all().exec(), Error, denied);
  await expect_error('changing it', () => etcd.put('HIDDEN').value('2').exec(), Error, denied);
  const isNew = etcd.if('permissions', 'Version', '==', 0);
  const untaken = () => isNew.then(etcd.get('permissions')).else(etcd.get('HIDDEN')).commit();
  await expect_error("a branch that isn't taken", untaken, Error, denied);
  const [root, intruder] = [connect(ROOT), connect('visitor:guessed')];
  equal('what root sees', await root.get('HIDDEN').string(), '1');
  await expect_error('a wrong password', () => intruder.get('permissions').exec(), Error, 'authentication failed');
  root.close();
  intruder.close();
}

async function nemesis(path) {
  const reply = await fetch(process.env.CORACLE_ETCD_NEMESIS + path, { method: 'POST' });
  if (!reply.ok) throw new Error(await reply.text());
}

async function main() {
  const parts = { keys, transactions, watches, leases, locks, elections, errors, 'leader-dies': leaderDies };
  if (USER) parts.permissions = permissions;
  for (const [name, part] of Object.entries(parts)) {
    const late = setTimeout(() => {
      console.log(`${name} hangs`);
      process.exit(1);
    }, 2000 * PATIENCE_S);
    await part();
    clearTimeout(late);
    console.log(`ok ${name}`);
  }
  etcd.close();
  process.exit(0); // otherwise requests to the dead member would keep the process alive
}

main().catch((error) => {
  console.log(error);
  process.exit(1);
});
