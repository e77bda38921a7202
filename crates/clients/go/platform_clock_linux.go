package lockstead

import (
	"syscall"
	"time"
	"unsafe"
)

const clockBoottime = 7 // CLOCK_BOOTTIME of clock_gettime(2)

var clock cachedClock

// now reads a clock that never jumps and, unlike the one of package time, goes on while the machine is suspended.
func now() time.Duration { return clock.read(time.Now(), sinceBoot) }

func sinceBoot() time.Duration {
	var t syscall.Timespec
	_, _, errno := syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, clockBoottime, uintptr(unsafe.Pointer(&t)), 0)
	if errno != 0 {
		panic("lockstead: clock_gettime(CLOCK_BOOTTIME): " + errno.Error())
	}
	return time.Duration(t.Nano())
}
