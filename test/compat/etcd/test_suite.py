#!/usr/bin/env python3
"""Runs etcd's own end-to-end tests, unchanged. The tests start this program under the name `etcd`, with etcd's flags.

`./dev test --etcd` runs all of the tests below. Without it, only those in COMMON run, unencrypted, and those in A_FEW.

Each test runs alone, in a copy of etcd's folders and with its own network. As many run at once as there are cores. If all
subtests of a test were skipped, it fails here, because it has tested nothing. The output of each test is in suite.LOGS.

156 of the 220 functions of tests/e2e are listed below. These are left out, because they can't pass:

- Failpoints. These tests need a special build of etcd. With a release of etcd, they are skipped completely or partly:
  TestCtlV3ConsistentMemberList, TestDefragNoSpace, TestFailoverOnDefrag, TestIssue20271, TestLeaseRevoke…,
  TestRecoverSnapshotBackend, TestReproduce17780, TestReproduce19406, TestResumeCompactionOnTombstone, TestSnapDB….
- etcd's previous release, in the same cluster or on the same data. Without it, these tests are skipped too:
  TestClusterUpgradeAfterPromotingMembers, TestDowngrade…, TestMixVersions…, TestReleaseUpgrade…,
  TestV2DeprecationSnapshot….
- etcd's own files. These tests corrupt or read its database: TestBreakConsistentIndexNewerThanSnapshot,
  TestCompactHashCheckDetectCorruption…, TestEtcdCorruptHash, TestPeriodicCheckDetectsCorruption, TestEtctlutlMigrate,
  TestForceNewCluster_MemberCount, TestRestoreCompactionRevBump, TestHTTPLivezReadyzHandler.
- Messages of Go's libraries in the log: TestV2DeprecationNotYet. A setting of the v2 store, which doesn't exist here:
  TestV2DeprecationEnforceDefaultValue.
- Metrics of Go's runtime and of bbolt: TestNoMetricsMissing.
- Clusters without all initial members: TestEtcdPeerCNAuth, …MultiCNAuth and …NameAuth bootstrap a cluster of three with two members,
  and TestEtcdPeerLocalAddr with one. Here all initial members must connect (docs/design/recovery.md).
- TestHTTPHealthHandler fills the quota with versions of one key, but here history is compacted to free space. The test also
  partitions a member with a proxy in front of it, but this member's own connections don't use the proxy.
- TestCtlV3SnapshotVersion expects the storage version 3.7.0, on which etcd 3.6 doesn't start. Our snapshots have none.
- TestCtlV3GetFormat expects the cluster id that etcd would generate.
- Parts of etcd that Coracle doesn't have (docs/reference/as-etcd.md): TestGateway, and …UsingV3Discovery….
- TestGrpcproxyAndCommonName and TestGrpcproxyAndListenCipherSuite test the flags of etcd's gRPC proxy, which doesn't exist
  here. etcd's own proxy works with our nodes: see E2E_PROXY.
- TestWatchDelay… allow 150 ms for an event while ten clients read as much as they can. On a busy machine, they also fail
  with a real etcd."""

# suite: nightly
# needs: go

import os
import pathlib
import re
import tempfile
import unittest

from suite import Suite, go
from support.builds import BINARY

COMMON = """
    TestAlarmlistOnMemberRestart TestCompact TestDefragOnline TestEndpointHashKV TestEndpointHealth TestEndpointStatus
    TestKVDelete TestKVGet TestKVGetNoQuorum TestKVGetStream TestKVPut TestLeaseGrantAndList TestLeaseGrantKeepAliveOnce
    TestLeaseGrantRevoke TestLeaseGrantTimeToLive TestLeaseGrantTimeToLiveExpired TestMemberAdd TestMemberList
    TestMemberRemove TestStatus TestTxnFail TestTxnSucc TestVerifyHashKVAfterCompactAndDefrag TestWaitLeader TestWatch
"""
COMMON_SLOW = """
    TestVerifyHashKVAfterCompact TestVerifyHashKVAfterCompactOnLastTombstone
    TestVerifyHashKVAfterTwoCompactsOnTombstone TestWaitLeader_MemberStop
"""
E2E = """
    TestBootstrapDefragFlag TestClusterVersion TestCtlV3CompletionBash TestCtlV3DefragOffline
    TestCtlV3LeaseKeepAliveNoTLS TestCtlV3LeaseKeepAliveNoTLSDisableFastKeepAlive TestCtlV3LinearizableRead
    TestCtlV3MemberAddAsLearnerWithOneMemberDown TestCtlV3MemberListSerializable TestCtlV3MemberUpdateNoTLS
    TestCtlV3SerializableRead TestCtlV3Snapshot TestCtlV3SnapshotCorrupt TestCtlV3SnapshotStatusBeforeRestore
    TestCtlV3WatchInteractiveNoTLS TestCtlV3WatchNoTLS
    TestCurlV3_MaxStreams_BelowLimit_NoTLS_Medium TestCurlV3_MaxStreams_BelowLimit_NoTLS_Small
    TestCurlV3_MaxStreams_ReachLimit_NoTLS_Medium TestCurlV3_MaxStreams_ReachLimit_NoTLS_Small
    TestCurlV3_MaxStreamsNoTLS_BelowLimit_Large TestCurlV3CampaignNoTLS TestCurlV3ClusterOperations
    TestCurlV3ElectionLeader TestCurlV3KVBasicOperation TestCurlV3KVCompact TestCurlV3KVTxn TestCurlV3LeaseGrantNoTLS
    TestCurlV3LeaseKeepAliveNoTLS TestCurlV3LeaseLeasesNoTLS TestCurlV3LeaseRevokeNoTLS TestCurlV3LockOperations
    TestCurlV3MaintenanceAlarmMissiongAlarm TestCurlV3MaintenanceDefragment TestCurlV3MaintenanceDowngrade
    TestCurlV3MaintenanceHash TestCurlV3MaintenanceHashKV TestCurlV3MaintenanceMoveleader TestCurlV3MaintenanceSnapshot
    TestCurlV3MaintenanceStatus TestCurlV3ProclaimMissiongLeaderKeyNoTLS TestCurlV3ResignMissiongLeaderKeyNoTLS
    TestEtcdAdvertiseClientUnix TestEtcdDeprecatedFlags TestEtcdExampleConfig
    TestEtcdHealthyWithTinySnapshotCatchupEntries TestEtcdMultiPeer TestEtcdUnixPeers TestForceNewCluster
    TestForceNewCluster_AddLearner_MemberCount TestGracefulShutdown TestInPlaceRecovery TestIssue6361 TestMemberReplace
    TestMemberReplaceWithLearner TestRemoveNonExistingMember TestReproduce20340 TestRuntimeReconfigDecreaseClusterSize
    TestRuntimeReconfigGrowClusterSize TestRuntimeReconfigRollingUpgrade TestServerJsonLogging
    TestSnapshotCatchupEntriesFlag TestTxnRangeConsistency TestUtlV3CompletionBash TestWarningApplyDuration
"""
# These tests create users and roles.
COMMON_USERS = """
    TestAuthAlarm TestAuthCompact TestAuthDisable TestAuthEnable TestAuthGracefulDisable TestAuthJWTExpire
    TestAuthJWTOnly TestAuthLeaseGrantLeases TestAuthLeaseKeepAlive TestAuthLeaseLeases TestAuthLeaseRevoke
    TestAuthLeaseTimeToLive TestAuthLeaseTimeToLiveExpired TestAuthMemberAdd TestAuthMemberList TestAuthMemberRemove
    TestAuthPrefixPerm TestAuthRevisionConsistency TestAuthRevokeWithDelete TestAuthRoleGet TestAuthRoleList
    TestAuthRoleRevokeDuringOps TestAuthRoleUpdate TestAuthStatus TestAuthTestCacheReload TestAuthTestInvalidMgmt
    TestAuthTxn TestAuthUserDeleteDuringOps TestAuthUserGet TestAuthWriteKey TestDefragmentWithInvalidAuth
    TestDefragmentWithNoAuth TestDefragmentWithRootAuth TestDefragmentWithUserAuth TestHashKVWithInvalidAuth
    TestHashKVWithNoAuth TestHashKVWithRootAuth TestHashKVWithUserAuth TestRoleAdd_Error TestRoleAdd_Simple
    TestRoleDelete TestRoleGrantRevokePermission TestRootRole TestStatusWithInvalidAuth TestStatusWithNoAuth
    TestStatusWithRootAuth TestStatusWithUserAuth TestUserAdd_DuplicateUserNotAllowed TestUserAdd_Simple
    TestUserChangePassword TestUserDelete TestUserList
"""
E2E_USERS = """
    TestAuth_CVE_2021_28235 TestAuthCluster TestCtlV3AuthAndWatch TestCtlV3AuthAndWatchJWT TestCtlV3AuthCertCN
    TestCtlV3AuthCertCNAndUsername TestCtlV3AuthCertCNAndUsernameNoPassword
    TestCtlV3AuthCertCNWithWithConcurrentOperation TestCtlV3AuthEndpointHealth TestCtlV3AuthFromKeyPerm
    TestCtlV3AuthMemberUpdate TestCtlV3AuthSnapshot TestCtlV3AuthSnapshotJWT TestCtlV3GetAuthStatus
    TestCtlV3MemberPromoteWithAuthFromFollower TestCtlV3MemberPromoteWithAuthFromLeader TestCtlV3RoleAddTimeout
    TestCurlV3Auth TestCurlV3AuthClientTLSCertAuth TestCurlV3AuthEnableDisableStatus TestCurlV3AuthRoleBasicOperations
    TestCurlV3AuthRoleManagePermission TestCurlV3AuthUserBasicOperations TestCurlV3AuthUserGrantRevokeRoles
    TestWatchWithLowPermissionUser
"""
# In these tests, clients, members or both use TLS.
E2E_ENCRYPTED = """
    TestConnectionMultiplexing TestConnectionRejectMessage TestCtlV3DelTimeout TestCtlV3DialWithHTTPScheme
    TestCtlV3Elect TestCtlV3GetCountOnly TestCtlV3GetKeysOnly TestCtlV3GetMinMaxCreateModRev TestCtlV3GetRev
    TestCtlV3GetRevokedCRL TestCtlV3GetRevokedCRLGRPCOnly TestCtlV3GetTimeout TestCtlV3LeaseKeepAlive
    TestCtlV3LeaseKeepAliveClientAutoTLS TestCtlV3LeaseKeepAliveClientAutoTLSDisableFastKeepAlive
    TestCtlV3LeaseKeepAliveClientTLS TestCtlV3LeaseKeepAliveClientTLSDisableFastKeepAlive
    TestCtlV3LeaseKeepAliveDisableFastKeepAlive TestCtlV3LeaseKeepAlivePeerTLS
    TestCtlV3LeaseKeepAlivePeerTLSDisableFastKeepAlive TestCtlV3Lock TestCtlV3LockWithCmd TestCtlV3MakeMirror
    TestCtlV3MakeMirrorModifyDestPrefix TestCtlV3MakeMirrorNoDestPrefix TestCtlV3MakeMirrorWithWatchRev
    TestCtlV3MemberAdd TestCtlV3MemberAddAsLearner TestCtlV3MemberList TestCtlV3MemberListWithHex TestCtlV3MemberUpdate
    TestCtlV3MemberUpdateClientAutoTLS TestCtlV3MemberUpdateClientTLS TestCtlV3MemberUpdatePeerTLS
    TestCtlV3MoveLeaderScenarios TestCtlV3PutClientTLSFlagByEnv TestCtlV3PutIgnoreLease TestCtlV3PutIgnoreValue
    TestCtlV3PutTimeout TestCtlV3Version TestCtlV3Watch TestCtlV3WatchClientTLS TestCtlV3WatchInteractive
    TestCtlV3WatchInteractiveClientTLS TestCtlV3WatchInteractivePeerTLS TestCtlV3WatchPeerTLS TestCtlV3WatchTimeout
    TestCurlV3_MaxStreams_BelowLimit_TLS_Medium TestCurlV3_MaxStreams_BelowLimit_TLS_Small
    TestCurlV3_MaxStreams_ReachLimit_TLS_Medium TestCurlV3_MaxStreams_ReachLimit_TLS_Small
    TestCurlV3CipherSuitesMismatch TestCurlV3CipherSuitesValid TestCurlV3Watch TestCurlWatchIssue19509
    TestDeleteEventDrop_Issue18089 TestEtcdListenMetricsURLsWithMissingClientTLSInfo TestEtcdTLSVersion
    TestNoErrorLogsDuringNormalOperations TestStartWatcherFromCompactedRevision TestV3LearnerMetricApplyFromSnapshotTest
    TestV3LearnerMetricRecover TestV3MetricsInsecure TestV3MetricsSecure
"""
# These tests run etcd's proxy in front of our nodes.
E2E_PROXY = "TestGrpcProxyAutoSync TestGrpcProxyTLSVersions"

# These run with users, or both with and without encryption.
A_FEW = "TestAuthLeaseRevoke TestAuthPrefixPerm TestAuthTxn TestRoleAdd_Simple TestTxnSucc TestWatch"

QUICK = bool(os.environ.get("CORACLE_TEST_QUICK"))
# Skips the subtests with "TLS_" in their names, at any depth.
UNENCRYPTED = "-test.skip=/TLS_|/./TLS_|/././TLS_|/./././TLS_"


class Common(Suite):
    def test_common(self):
        self.run_package("common", *([COMMON, UNENCRYPTED] if QUICK else [COMMON + COMMON_SLOW]))

    def test_common_users(self):
        self.run_package("common", A_FEW if QUICK else COMMON_USERS)


if not QUICK:  # ./dev test --etcd

    class EndToEnd(Suite):
        def test_e2e(self):
            self.run_package("e2e", E2E)

        def test_e2e_users(self):
            self.run_package("e2e", E2E_USERS)

        def test_e2e_encrypted(self):
            self.run_package("e2e", E2E_ENCRYPTED)

        def test_e2e_proxy(self):
            with tempfile.TemporaryDirectory() as directory:
                programs = pathlib.Path(directory)
                go("build", "-o", str(programs / "real-etcd"), "go.etcd.io/etcd/server/v3")
                (programs / "etcdctl").symlink_to(self.programs / "etcdctl")
                (programs / "etcd").write_text(f"""#!/bin/sh
[ "$1" != grpc-proxy ] || exec {programs}/real-etcd "$@"
exec {pathlib.Path(BINARY).resolve()} etcd "$@"
""")
                (programs / "etcd").chmod(0o755)
                self.run_package("e2e", E2E_PROXY, programs=programs)

        def test_our_etcdctl(self):
            """Repeats the tests of etcdctl with our program under that name."""
            with tempfile.TemporaryDirectory() as directory:
                programs = pathlib.Path(directory)
                for tool in ("etcd", "etcdctl"):
                    (programs / tool).symlink_to(pathlib.Path(BINARY).resolve())
                (programs / "etcdutl").symlink_to(self.programs / "etcdutl")
                # Our etcdctl reports a revoked certificate at once, but these tests expect the text of a timeout.
                names = re.findall(r"TestCtlV3(?!GetRevokedCRL)\w+", E2E + E2E_USERS + E2E_ENCRYPTED)
                # These two create a user with an empty password, which our etcdctl rejects. They run with etcd's own tool.
                names = [name for name in names if name not in ("TestCtlV3AuthCertCN", "TestCtlV3AuthCertCNAndUsername")]
                self.run_package("e2e", " ".join(names), programs=programs)


if __name__ == "__main__":
    unittest.main()
