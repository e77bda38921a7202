//go:build unix

package lockstead

import (
	"fmt"
	"syscall"
)

// sparedDescriptors is how many file descriptors a crowd of waiters leaves to renewals, releases and the program.
const sparedDescriptors = 32

// spareLastDescriptors refuses a socket that is one of those. A new descriptor always has the lowest number that is free.
func spareLastDescriptors(_, _ string, socket syscall.RawConn) error {
	var limit syscall.Rlimit
	var number uint64
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil || socket.Control(func(fd uintptr) { number = uint64(fd) }) != nil {
		return nil
	}
	if most := uint64(limit.Cur); number >= most-min(sparedDescriptors, most/4) {
		return fmt.Errorf("%w for another waiter: raise `ulimit -n`", syscall.EMFILE)
	}
	return nil
}
