package kubeadm

import (
	"context"
	"net"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

// dialIn connects from inside a network namespace, where 127.0.0.1 is another machine.
func dialIn(namespace string) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		there, err := os.Open("/run/netns/" + namespace)
		if err != nil {
			return nil, err
		}
		defer there.Close()
		// From now on, the thread belongs to the namespace. The thread stays locked, so that it
		// ends with this goroutine.
		type result struct {
			connection net.Conn
			err        error
		}
		done := make(chan result)
		go func() {
			runtime.LockOSThread()
			if err := unix.Setns(int(there.Fd()), unix.CLONE_NEWNET); err != nil {
				done <- result{nil, err}
				return
			}
			connection, err := (&net.Dialer{}).DialContext(ctx, network, address)
			done <- result{connection, err}
		}()
		dialed := <-done
		return dialed.connection, dialed.err
	}
}
