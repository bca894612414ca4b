package kubeadm

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	clientset "k8s.io/client-go/kubernetes"

	"k8s.io/kubernetes/cmd/kubeadm/app/constants"
	"k8s.io/kubernetes/cmd/kubeadm/app/util/staticpod"
)

const (
	syncPeriod  = 200 * time.Millisecond
	gracePeriod = 30 * time.Second
)

// kubelet runs the static pod manifests of one machine, as far as they concern etcd, and reports all static pods to the API
// server. An image is a directory with the program `etcd`. The kubelet restarts a program that has exited, and stops one whose
// manifest was changed or removed.
type kubelet struct {
	t         *testing.T
	client    clientset.Interface // the API server
	node      string
	namespace string            // network namespace
	manifests string            // directory with the manifests
	images    map[string]string // directories by tag
	log       string            // log file

	stop, stopped chan struct{}
	known         map[string]string // hashes of the manifests, by component
	etcd          *exec.Cmd
	ended         chan struct{} // closed once etcd has exited
}

func (k *kubelet) start() {
	k.stop, k.stopped, k.known = make(chan struct{}), make(chan struct{}), map[string]string{}
	go func() {
		defer close(k.stopped)
		for {
			for _, component := range append([]string{constants.Etcd}, constants.ControlPlaneComponents...) {
				k.sync(component)
			}
			select {
			case <-k.stop:
				return
			case <-time.After(syncPeriod):
			}
		}
	}()
}

// halt kills the kubelet and all its programs, like a power loss.
func (k *kubelet) halt() {
	if k.stop == nil {
		return
	}
	close(k.stop)
	<-k.stopped
	k.stop = nil
	if k.etcd != nil {
		k.etcd.Process.Kill()
		<-k.ended
		k.etcd = nil
	}
}

func (k *kubelet) sync(component string) {
	path := constants.GetStaticPodFilepath(component, k.manifests)
	text, err := os.ReadFile(path)
	if os.IsNotExist(err) {
		if k.known[component] != "" {
			k.end(component)
			k.client.CoreV1().Pods(metav1.NamespaceSystem).Delete(context.Background(), component+"-"+k.node, metav1.DeleteOptions{})
			delete(k.known, component)
		}
		return
	}
	pod, err := staticpod.ReadStaticPodFromDisk(path)
	if err != nil {
		return // the file is being written
	}
	hash := fmt.Sprintf("%x", sha256.Sum256(text))
	if k.known[component] != hash {
		k.end(component)
		k.known[component] = hash
	}
	ready := true
	if component == constants.Etcd {
		ready = k.run(pod)
	}
	k.tell(pod, hash, ready)
}

func (k *kubelet) end(component string) {
	if component != constants.Etcd || k.etcd == nil {
		return
	}
	k.etcd.Process.Signal(syscall.SIGTERM)
	select {
	case <-k.ended:
	case <-time.After(gracePeriod):
		k.t.Errorf("%s: etcd doesn't exit", k.node)
		k.etcd.Process.Kill()
		<-k.ended
	}
	k.etcd = nil
}

// run starts etcd if it isn't running, and returns the result of its readiness probe.
func (k *kubelet) run(pod *corev1.Pod) bool {
	container := pod.Spec.Containers[0]
	if k.etcd != nil {
		select {
		case <-k.ended:
			k.etcd = nil
		default:
			return k.probe(&container)
		}
	}
	_, tag, _ := strings.Cut(filepath.Base(container.Image), ":")
	program := filepath.Join(k.images[tag], container.Command[0])
	log, err := os.OpenFile(k.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		k.t.Error(err)
		return false
	}
	defer log.Close()
	command := exec.Command("ip", append([]string{"netns", "exec", k.namespace, program}, container.Command[1:]...)...)
	command.Stdout, command.Stderr = log, log
	command.Env = []string{"PATH=" + os.Getenv("PATH")}
	for _, variable := range container.Env {
		command.Env = append(command.Env, variable.Name+"="+variable.Value)
	}
	if err := command.Start(); err != nil {
		k.t.Error(err)
		return false
	}
	k.etcd, k.ended = command, make(chan struct{})
	go func(ended chan struct{}) {
		command.Wait()
		close(ended)
	}(k.ended)
	return false
}

func (k *kubelet) probe(container *corev1.Container) bool {
	get := container.ReadinessProbe.HTTPGet
	client := http.Client{Transport: &http.Transport{DialContext: dialIn(k.namespace), DisableKeepAlives: true}, Timeout: time.Second}
	response, err := client.Get(fmt.Sprintf("http://%s:%d%s", get.Host, container.Ports[0].ContainerPort, get.Path))
	if err != nil {
		return false
	}
	response.Body.Close()
	return response.StatusCode == http.StatusOK
}

// tell creates or updates the API server's mirror of a static pod.
func (k *kubelet) tell(pod *corev1.Pod, hash string, ready bool) {
	pod.Name, pod.Namespace = pod.Name+"-"+k.node, metav1.NamespaceSystem
	if pod.Annotations == nil {
		pod.Annotations = map[string]string{}
	}
	pod.Annotations["kubernetes.io/config.hash"] = hash
	pod.Status.Phase = corev1.PodRunning
	condition := corev1.PodCondition{Type: corev1.PodReady, Status: corev1.ConditionFalse}
	if ready {
		condition.Status = corev1.ConditionTrue
	}
	pod.Status.Conditions = []corev1.PodCondition{condition}
	pods := k.client.CoreV1().Pods(metav1.NamespaceSystem)
	if _, err := pods.Update(context.Background(), pod, metav1.UpdateOptions{}); err != nil {
		if _, err := pods.Create(context.Background(), pod, metav1.CreateOptions{}); err != nil {
			k.t.Error(err)
		}
	}
}
