// Package kubeadm runs kubeadm's own code with Coracle in place of etcd: the phases of `kubeadm init`, `join`, `upgrade` and
// `reset` that handle etcd. Three machines are network namespaces. A small kubelet runs the programs in kubeadm's manifests. The
// API server is Kubernetes' fake one.
package kubeadm

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	clientset "k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/fake"

	kubeadmapi "k8s.io/kubernetes/cmd/kubeadm/app/apis/kubeadm"
	initphases "k8s.io/kubernetes/cmd/kubeadm/app/cmd/phases/init"
	joinphases "k8s.io/kubernetes/cmd/kubeadm/app/cmd/phases/join"
	resetphases "k8s.io/kubernetes/cmd/kubeadm/app/cmd/phases/reset"
	"k8s.io/kubernetes/cmd/kubeadm/app/cmd/phases/workflow"
	"k8s.io/kubernetes/cmd/kubeadm/app/constants"
	"k8s.io/kubernetes/cmd/kubeadm/app/phases/certs"
	"k8s.io/kubernetes/cmd/kubeadm/app/phases/controlplane"
	"k8s.io/kubernetes/cmd/kubeadm/app/phases/kubeconfig"
	"k8s.io/kubernetes/cmd/kubeadm/app/phases/upgrade"
	"k8s.io/kubernetes/cmd/kubeadm/app/util/apiclient"
	"k8s.io/kubernetes/cmd/kubeadm/app/util/config"
	etcdutil "k8s.io/kubernetes/cmd/kubeadm/app/util/etcd"
	"k8s.io/kubernetes/cmd/kubeadm/app/util/files"
)

const (
	kubernetesVersion = "v1.38.0-rc.0"
	newerEtcd         = "3.7.4-0" // kubeadm skips an upgrade to anything older than constants.DefaultEtcdVersion
	brokenEtcd        = "3.7.5-0" // an image whose program exits at once
	patience          = 2 * time.Minute
	prefix            = "written/"
)

// The files that a joining machine gets from the others.
var sharedFiles = []string{
	"ca.crt", "ca.key", "sa.key", "sa.pub", "front-proxy-ca.crt", "front-proxy-ca.key", "etcd/ca.crt", "etcd/ca.key",
}

type machine struct {
	kubelet
	directory string
	cfg       *kubeadmapi.InitConfiguration
}

// newMachine gets the namespace and the address as "NAMESPACE=ADDRESS".
func newMachine(t *testing.T, number int, place string, client clientset.Interface, images map[string]string) *machine {
	namespace, address, _ := strings.Cut(place, "=")
	directory := t.TempDir()
	name := fmt.Sprintf("cp-%d", number)
	cfg, err := config.DefaultedStaticInitConfiguration()
	if err != nil {
		t.Fatal(err)
	}
	cfg.NodeRegistration.Name = name
	cfg.LocalAPIEndpoint.AdvertiseAddress = address
	cfg.KubernetesVersion = kubernetesVersion
	cfg.CertificatesDir = filepath.Join(directory, "pki")
	cfg.Etcd.Local.DataDir = filepath.Join(directory, "etcd")
	m := &machine{directory: directory, cfg: cfg}
	m.kubelet = kubelet{
		t: t, client: client, node: name, namespace: namespace, images: images,
		manifests: filepath.Join(directory, constants.ManifestsSubDirName), log: filepath.Join(directory, "etcd.log"),
	}
	t.Cleanup(func() {
		m.halt()
		if t.Failed() {
			text, _ := os.ReadFile(m.log)
			t.Logf("--- the end of %s's log ---\n%s", name, text[max(0, len(text)-8000):])
		}
	})
	return m
}

func (m *machine) endpoint() string { return etcdutil.GetClientURL(&m.cfg.LocalAPIEndpoint) }

// prepare creates certificates, and the manifests of everything except etcd.
func (m *machine) prepare() {
	m.must(os.MkdirAll(m.manifests, 0o700))
	m.must(certs.CreatePKIAssets(m.cfg))
	m.must(kubeconfig.CreateJoinControlPlaneKubeConfigFiles(m.directory, m.cfg))
	m.must(controlplane.CreateInitStaticPodManifestFiles(m.manifests, "", m.cfg, false))
}

func (m *machine) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatalf("%s: %v", m.node, err)
	}
}

func (m *machine) run(phase workflow.Phase, data workflow.RunData) {
	m.t.Helper()
	if phase.Run != nil {
		m.must(phase.Run(data))
	}
	for _, part := range phase.Phases {
		m.run(part, data)
	}
}

// ---- The data that kubeadm's phases request from their commands ----

type initData struct {
	initphases.InitData
	*machine
}

func (d initData) Cfg() *kubeadmapi.InitConfiguration { return d.cfg }
func (d initData) DryRun() bool                       { return false }
func (d initData) ManifestDir() string                { return d.manifests }
func (d initData) PatchesDir() string                 { return "" }

type joinData struct {
	joinphases.JoinData
	*machine
}

func (d joinData) Cfg() *kubeadmapi.JoinConfiguration {
	return &kubeadmapi.JoinConfiguration{ControlPlane: &kubeadmapi.JoinControlPlane{}}
}
func (d joinData) InitCfg() (*kubeadmapi.InitConfiguration, error) { return d.cfg, nil }
func (d joinData) Client() (clientset.Interface, error)            { return d.client, nil }
func (d joinData) DryRun() bool                                    { return false }
func (d joinData) ManifestDir() string                             { return d.manifests }
func (d joinData) PatchesDir() string                              { return "" }
func (d joinData) CertificateWriteDir() string                     { return d.cfg.CertificatesDir }

type resetData struct{ *machine }

func (d resetData) Cfg() *kubeadmapi.InitConfiguration       { return d.cfg }
func (d resetData) Client() clientset.Interface              { return d.client }
func (d resetData) CertificatesDir() string                  { return d.cfg.CertificatesDir }
func (d resetData) CRISocketPath() string                    { return "" }
func (d resetData) CleanupTmpDir() bool                      { return false }
func (d resetData) DryRun() bool                             { return false }
func (d resetData) ForceReset() bool                         { return true }
func (d resetData) IgnorePreflightErrors() sets.Set[string]  { return nil }
func (d resetData) InputReader() io.Reader                   { return nil }
func (d resetData) ResetCfg() *kubeadmapi.ResetConfiguration { return nil }

// ---- The commands ----

func (m *machine) init() {
	m.prepare()
	m.run(initphases.NewEtcdPhase(), initData{machine: m})
	m.kubelet.start()
}

func (m *machine) join(other *machine) {
	for _, name := range sharedFiles {
		target := filepath.Join(m.cfg.CertificatesDir, name)
		m.must(os.MkdirAll(filepath.Dir(target), 0o700))
		m.must(files.CopyFile(filepath.Join(other.cfg.CertificatesDir, name), target))
	}
	m.prepare()
	m.kubelet.start()
	m.run(joinphases.NewCheckEtcdPhase(), joinData{machine: m})
	m.run(joinphases.NewEtcdJoinPhase(), joinData{machine: m})
}

// upgrade gives etcd another image. If client is nil, kubeadm creates its own.
func (m *machine) upgrade(tag string, client etcdutil.ClusterInterrogator, beforeMove func()) error {
	m.cfg.Etcd.Local.ImageTag = tag
	paths, err := upgrade.GetPathManagerForUpgrade(m.directory, "", m.cfg, true)
	m.must(err)
	waiter := apiclient.NewKubeWaiter(m.client, patience, os.Stdout)
	return upgrade.StaticPodControlPlane(m.client, waiter, mover{paths, beforeMove}, m.cfg, true, true, client, client)
}

// reset follows the order of `kubeadm reset`: etcd still runs when its member is removed and its files are deleted.
func (m *machine) reset() {
	m.run(resetphases.NewRemoveETCDMemberPhase(), resetData{m})
	m.halt()
	m.must(os.RemoveAll(m.manifests))
	m.must(os.RemoveAll(m.cfg.CertificatesDir))
	for _, name := range []string{
		constants.AdminKubeConfigFileName, constants.ControllerManagerKubeConfigFileName, constants.SchedulerKubeConfigFileName,
	} {
		m.must(os.Remove(filepath.Join(m.directory, name)))
	}
	for _, component := range append([]string{constants.Etcd}, constants.ControlPlaneComponents...) {
		m.must(m.client.CoreV1().Pods(metav1.NamespaceSystem).Delete(context.Background(), component+"-"+m.node, metav1.DeleteOptions{}))
	}
	if empty, err := resetphases.IsDirEmpty(m.cfg.Etcd.Local.DataDir); err != nil || !empty {
		m.t.Fatalf("%s: kubeadm wouldn't join with what is in %s (%v)", m.node, m.cfg.Etcd.Local.DataDir, err)
	}
}

// mover reports when kubeadm has copied the data and is about to replace a manifest.
type mover struct {
	upgrade.StaticPodPathManager
	before func()
}

func (m mover) MoveFile(from, to string) error {
	if m.before != nil {
		m.before()
	}
	return m.StaticPodPathManager.MoveFile(from, to)
}

// impatient is a client that doesn't wait for minutes before it reports that a cluster isn't available.
type impatient struct{ *etcdutil.Client }

func (c impatient) WaitForClusterAvailable(int, time.Duration) (bool, error) {
	return c.Client.WaitForClusterAvailable(3, time.Second)
}

// ---- A client that writes meanwhile ----

type writer struct {
	t       *testing.T
	client  *clientv3.Client
	stopped atomic.Bool
	done    sync.WaitGroup
	lock    sync.Mutex
	taken   []string // keys whose write was acknowledged
}

func connect(t *testing.T, m *machine, endpoints ...string) *clientv3.Client {
	info := transport.TLSInfo{
		CertFile:      filepath.Join(m.cfg.CertificatesDir, constants.APIServerEtcdClientCertName),
		KeyFile:       filepath.Join(m.cfg.CertificatesDir, constants.APIServerEtcdClientKeyName),
		TrustedCAFile: filepath.Join(m.cfg.CertificatesDir, constants.EtcdCACertName),
	}
	secure, err := info.ClientConfig()
	m.must(err)
	client, err := clientv3.New(clientv3.Config{Endpoints: endpoints, TLS: secure, DialTimeout: patience})
	m.must(err)
	t.Cleanup(func() { client.Close() })
	return client
}

func (w *writer) start() {
	w.done.Add(1)
	go func() {
		defer w.done.Done()
		for number := 0; !w.stopped.Load(); number++ {
			key := fmt.Sprintf("%s%08d", prefix, number)
			ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
			_, err := w.client.Put(ctx, key, "x")
			cancel()
			if err == nil {
				w.lock.Lock()
				w.taken = append(w.taken, key)
				w.lock.Unlock()
			}
			time.Sleep(5 * time.Millisecond)
		}
	}()
}

func (w *writer) keys() []string {
	w.lock.Lock()
	defer w.lock.Unlock()
	return w.taken[:len(w.taken):len(w.taken)]
}

func (w *writer) waitForMore(count int) {
	before := len(w.keys())
	waitUntil(w.t, "writes are accepted", func() bool { return len(w.keys()) >= before+count })
}

func waitUntil(t *testing.T, what string, condition func() bool) {
	t.Helper()
	for deadline := time.Now().Add(patience); !condition(); time.Sleep(syncPeriod) {
		if time.Now().After(deadline) {
			t.Fatalf("not within %v: %s", patience, what)
		}
	}
}

// assertHolds reads every acknowledged key from one member.
func (m *machine) assertHolds(keys []string) {
	m.t.Helper()
	client := connect(m.t, m, m.endpoint())
	found := map[string]bool{}
	waitUntil(m.t, m.node+" responds", func() bool {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		response, err := client.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithKeysOnly())
		if err != nil {
			return false
		}
		for _, pair := range response.Kvs {
			found[string(pair.Key)] = true
		}
		return true
	})
	for _, key := range keys {
		if !found[key] {
			m.t.Fatalf("%s has lost %s, of %d acknowledged writes", m.node, key, len(keys))
		}
	}
}

// assertListed reads the list of members from one member. kubeadm finds a member by its first peer URL, which must match exactly.
// So this URL must be correct at any time. The client URLs of a member that has just started may follow slightly later.
func (m *machine) assertListed(machines []*machine) {
	m.t.Helper()
	client := connect(m.t, m, m.endpoint())
	expected := map[string]string{}
	for _, other := range machines {
		expected[other.node] = etcdutil.GetPeerURL(&other.cfg.LocalAPIEndpoint) + " " + other.endpoint()
	}
	waitUntil(m.t, m.node+" lists where clients find all members", func() bool {
		response, err := client.MemberList(context.Background())
		m.must(err)
		found := map[string]string{}
		for _, member := range response.Members {
			peer, _, _ := strings.Cut(expected[member.Name], " ")
			if len(member.PeerURLs) != 1 || member.PeerURLs[0] != peer || member.IsLearner {
				m.t.Fatalf("%s lists %v, and not %s", m.node, member, peer)
			}
			found[member.Name] = peer + " " + strings.Join(member.ClientURLs, " ")
		}
		return maps.Equal(found, expected)
	})
}

func (m *machine) waitUntilReady() {
	m.t.Helper()
	waitUntil(m.t, m.node+" is ready", func() bool {
		pod, err := m.client.CoreV1().Pods(metav1.NamespaceSystem).Get(context.Background(), "etcd-"+m.node, metav1.GetOptions{})
		return err == nil && pod.Status.Conditions[0].Status == "True"
	})
}

func setEtcdTimeout(timeout time.Duration) {
	timeouts := kubeadmapi.GetActiveTimeouts().DeepCopy()
	timeouts.EtcdAPICall = &metav1.Duration{Duration: timeout}
	kubeadmapi.SetActiveTimeouts(timeouts)
}

func TestKubeadm(t *testing.T) {
	client := fake.NewClientset()
	works, broken := t.TempDir(), t.TempDir()
	for program, folder := range map[string]string{os.Getenv("CORACLE_BINARY"): works, "/bin/false": broken} {
		if err := os.Symlink(program, filepath.Join(folder, "etcd")); err != nil {
			t.Fatal(err)
		}
	}
	images := map[string]string{constants.DefaultEtcdVersion: works, newerEtcd: works, brokenEtcd: broken}
	var machines []*machine
	var endpoints []string
	for i, place := range strings.Fields(os.Getenv("CORACLE_MACHINES")) {
		machines = append(machines, newMachine(t, i+1, place, client, images))
		endpoints = append(endpoints, machines[i].endpoint())
	}
	first, second, third := machines[0], machines[1], machines[2]
	say := func(text string) { fmt.Printf("ok %s\n", text) }

	first.init()
	first.waitUntilReady()
	w := &writer{t: t, client: connect(t, first, endpoints...)}
	w.start()
	defer w.done.Wait()
	defer w.stopped.Store(true)
	w.waitForMore(10)
	say("init")

	second.join(first)
	third.join(first)
	for _, m := range machines {
		m.waitUntilReady()
		m.assertHolds(w.keys())
		m.assertListed(machines)
	}
	say("join")

	for _, m := range machines {
		m.must(m.upgrade(newerEtcd, nil, nil))
		m.waitUntilReady()
		m.assertHolds(w.keys())
		m.assertListed(machines)
	}
	w.waitForMore(10)
	say("upgrade")

	// One machine is off. So kubeadm sees no majority when the new etcd doesn't start, and restores the old data. Only the first
	// machine has the writes from after the copy.
	w.waitForMore(10)
	third.halt()
	w.waitForMore(10)
	setEtcdTimeout(5 * time.Second)
	own, err := etcdutil.NewFromCluster(client, second.cfg.CertificatesDir)
	second.must(err)
	copied := false
	err = second.upgrade(brokenEtcd, impatient{own}, func() {
		if !copied {
			copied = true
			w.waitForMore(10)
		}
	})
	if err == nil || !copied {
		t.Fatalf("the upgrade to a broken etcd didn't fail: %v", err)
	}
	fmt.Println(err)
	setEtcdTimeout(constants.EtcdAPICallTimeout)
	taken := w.keys()
	// The other two machines are a majority, but must not continue without the first.
	first.halt()
	third.kubelet.start()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	_, err = connect(t, third, second.endpoint(), third.endpoint()).Put(ctx, "without the first", "x")
	cancel()
	if err == nil {
		t.Fatal("a write was accepted by members that may have lost earlier writes")
	}
	first.kubelet.start()
	for _, m := range machines {
		m.waitUntilReady()
		m.assertHolds(taken)
		m.assertListed(machines)
	}
	w.waitForMore(10)
	say("failed upgrade")

	second.cfg.Etcd.Local.ImageTag = newerEtcd
	second.reset()
	w.waitForMore(10)
	second.join(first)
	for _, m := range machines {
		m.waitUntilReady()
		m.assertHolds(w.keys())
		m.assertListed(machines)
	}
	say("reset and join")

	w.stopped.Store(true)
	w.done.Wait()
	assertEqual(t, w.client, endpoints)
	fmt.Printf("%d writes were acknowledged\n", len(w.keys()))
}

// assertEqual compares the members' hashes at one revision.
func assertEqual(t *testing.T, client *clientv3.Client, endpoints []string) {
	response, err := client.Get(context.Background(), prefix, clientv3.WithPrefix(), clientv3.WithCountOnly())
	if err != nil {
		t.Fatal(err)
	}
	hashes := map[uint32]bool{}
	for _, endpoint := range endpoints {
		hash, err := client.HashKV(context.Background(), endpoint, response.Header.Revision)
		if err != nil {
			t.Fatal(errors.Join(errors.New(endpoint), err))
		}
		hashes[hash.Hash] = true
	}
	if len(hashes) != 1 {
		t.Fatalf("the members differ: %v", hashes)
	}
}
