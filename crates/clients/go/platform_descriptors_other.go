//go:build !unix

package lockstead

import "syscall"

// spareLastDescriptors has nothing to do, since these systems don't limit the sockets of a process.
func spareLastDescriptors(_, _ string, _ syscall.RawConn) error { return nil }
