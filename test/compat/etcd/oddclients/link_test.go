package oddclients

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// A direction of a link passes its bytes in pieces of at most this size, as a network passes packets.
const packetBytes = 1400

// direction delays the bytes that all connections of a link send, or those that they receive. Its zero value delays nothing.
type direction struct {
	mutex          sync.Mutex
	bytesPerSecond int // 0 is unlimited
	freeAt         time.Time
	pause          time.Duration
	bytesToPause   int
}

// throttle limits the speed. 0 removes the limit.
func (d *direction) throttle(bytesPerSecond int) {
	d.mutex.Lock()
	defer d.mutex.Unlock()
	d.bytesPerSecond = bytesPerSecond
}

// pauseAfter stops all traffic once, when that many more bytes have passed.
func (d *direction) pauseAfter(bytes int, pause time.Duration) {
	d.mutex.Lock()
	defer d.mutex.Unlock()
	d.bytesToPause, d.pause = bytes, pause
}

// pieceOf returns the beginning of data that may pass in one piece. A very slow link still passes something every second.
func (d *direction) pieceOf(data []byte) []byte {
	d.mutex.Lock()
	defer d.mutex.Unlock()
	size := len(data)
	if d.bytesPerSecond > 0 {
		size = min(size, packetBytes, d.bytesPerSecond)
	}
	if d.pause > 0 {
		size = min(size, d.bytesToPause)
	}
	return data[:size]
}

// waitAfter sleeps until the link is free again after a piece of this size.
func (d *direction) waitAfter(bytes int) {
	d.mutex.Lock()
	if now := time.Now(); d.freeAt.Before(now) {
		d.freeAt = now
	}
	if d.bytesPerSecond > 0 {
		d.freeAt = d.freeAt.Add(time.Duration(bytes) * time.Second / time.Duration(d.bytesPerSecond))
	}
	if d.bytesToPause -= bytes; d.bytesToPause <= 0 {
		d.freeAt, d.pause = d.freeAt.Add(d.pause), 0
	}
	freeAt := d.freeAt
	d.mutex.Unlock()
	time.Sleep(time.Until(freeAt))
}

// link is the network between some clients and one server.
type link struct {
	endpoint        string
	up, down        direction
	connectionCount atomic.Int32
	opened          chan net.Conn // the connection from openEarly, until a client takes it
}

func newLink(endpoint string) *link {
	return &link{endpoint: endpoint, opened: make(chan net.Conn, 1)}
}

// openEarly opens the connection that the next client will use, and sends nothing on it.
func (l *link) openEarly(ctx context.Context) error {
	connection, err := l.dial(ctx)
	if err == nil {
		l.opened <- connection
	}
	return err
}

func (l *link) dial(ctx context.Context) (net.Conn, error) {
	select {
	case connection := <-l.opened:
		return connection, nil
	default:
	}
	connection, err := new(net.Dialer).DialContext(ctx, "tcp", l.endpoint)
	if err != nil {
		return nil, err
	}
	l.connectionCount.Add(1)
	// A slow link delivers its bytes steadily. But Linux may accept no more until the reader has emptied the whole buffer,
	// so with a large one, the server would see a client that has stopped reading.
	return &linkConnection{connection, l}, connection.(*net.TCPConn).SetReadBuffer(32 << 10)
}

type linkConnection struct {
	net.Conn
	link *link
}

func (c *linkConnection) Read(buffer []byte) (int, error) {
	size, err := c.Conn.Read(c.link.down.pieceOf(buffer))
	c.link.down.waitAfter(size)
	return size, err
}

func (c *linkConnection) Write(data []byte) (int, error) {
	written := 0
	for written < len(data) {
		size, err := c.Conn.Write(c.link.up.pieceOf(data[written:]))
		written += size
		if err != nil {
			return written, err
		}
		c.link.up.waitAfter(size)
	}
	return written, nil
}
