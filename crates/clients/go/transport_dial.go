package lockstead

import (
	"cmp"
	"context"
	"io"
	"net"
	"sync"
	"time"
)

// headStart is how long an IP address may stay silent before the next one is tried beside it, as in RFC 8305.
const headStart = 250 * time.Millisecond

type dialer struct {
	names   *hostNames
	sockets *net.Dialer
}

// dial connects to the first IP address of a host that answers. A net.Dialer tries those of one family in turn, and
// gives a silent one more time than a call has.
func (d dialer) dial(ctx context.Context, network, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeMax)
	defer cancel()
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}
	untried, err := d.names.addressesOf(ctx, host)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}

	connected, failed := make(chan net.Conn), make(chan error, len(untried))
	connect := func(ip string) {
		conn, err := d.sockets.DialContext(ctx, network, net.JoinHostPort(ip, port))
		if err != nil {
			failed <- err
			return
		}
		select {
		case connected <- conn:
		case <-ctx.Done():
			conn.Close()
			failed <- &net.OpError{Op: "dial", Net: network, Err: ctx.Err()}
		}
	}
	for left := len(untried); left > 0; {
		var nextIsDue <-chan time.Time
		if len(untried) > 0 {
			go connect(untried[0])
			untried, nextIsDue = untried[1:], time.After(headStart)
		}
		select {
		case conn := <-connected:
			return connection{conn}, nil
		case failure := <-failed:
			err, left = cmp.Or(err, failure), left-1
		case <-nextIsDue:
		}
	}
	return nil, err
}

// connection lends net/http a buffer for large bodies, which would otherwise allocate one for each batch.
type connection struct{ net.Conn }

var freeCopyBuffers = sync.Pool{New: func() any { return new([batchBytesMax]byte) }}

func (c connection) ReadFrom(body io.Reader) (int64, error) {
	buffer := freeCopyBuffers.Get().(*[batchBytesMax]byte)
	defer freeCopyBuffers.Put(buffer)
	return io.CopyBuffer(struct{ io.Writer }{c.Conn}, body, buffer[:]) // The struct hides the ReadFrom of TCP.
}
