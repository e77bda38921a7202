// Package alarm sleeps until a point in time, more precisely than time.Sleep. An idle Go program waits in epoll_wait,
// which counts whole milliseconds. A timerfd ends that wait at the right moment. Linux only.
package alarm

import (
	"os"
	"syscall"
	"time"
	"unsafe"
)

const clockMonotonic = 1

// Alarm is a timer for one goroutine at a time.
type Alarm struct {
	descriptor uintptr
	file       *os.File
}

// New returns an alarm, which the caller must close.
func New() (*Alarm, error) {
	descriptor, _, errno := syscall.RawSyscall(syscall.SYS_TIMERFD_CREATE, clockMonotonic, syscall.O_NONBLOCK|syscall.O_CLOEXEC, 0)
	if errno != 0 {
		return nil, os.NewSyscallError("timerfd_create", errno)
	}
	return &Alarm{descriptor, os.NewFile(descriptor, "timerfd")}, nil
}

// SleepUntil returns at that time, or immediately if it has passed.
func (a *Alarm) SleepUntil(due time.Time) error {
	left := time.Until(due)
	if left <= 0 {
		return nil
	}
	setting := struct{ interval, value syscall.Timespec }{value: syscall.NsecToTimespec(left.Nanoseconds())}
	_, _, errno := syscall.RawSyscall6(syscall.SYS_TIMERFD_SETTIME, a.descriptor, 0, uintptr(unsafe.Pointer(&setting)), 0, 0, 0)
	if errno != 0 {
		return os.NewSyscallError("timerfd_settime", errno)
	}
	var expirations [8]byte
	_, err := a.file.Read(expirations[:])
	return err
}

// Close frees the timer.
func (a *Alarm) Close() error { return a.file.Close() }
