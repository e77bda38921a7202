package lockstead

import (
	"sync"
	"syscall"
	"time"
	"unsafe"
)

// The clocks of clock_gettime(2).
const (
	clockMonotonic    = 1
	clockMonotonicRaw = 4
	clockBoottime     = 7
)

var (
	clock  cachedClock
	faster fasterClock
)

// now reads a clock that never jumps. Unlike the one of package time, it goes on while the machine is suspended, and NTP
// can't slow it.
func now() time.Duration {
	return clock.read(time.Now(), func() time.Duration { return faster.read(clockGettime) })
}

// fasterClock follows whichever of two clocks is faster at the moment. NTP may slow CLOCK_BOOTTIME by 1/12. The raw clock
// is CLOCK_MONOTONIC_RAW, which has the hardware's speed, plus the time for which the machine was suspended.
type fasterClock struct {
	mu                    sync.Mutex
	bootOffset, rawOffset time.Duration // how far this clock is ahead of each; they only grow
}

// read lets the offset of the slower clock catch up. Each offset comes from a reading that is later than the time it
// catches up with. Otherwise a pause between two readings would count twice. That is the reason for the last reading.
func (c *fasterClock) read(gettime func(id uintptr) time.Duration) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	boot := gettime(clockBoottime)
	suspended := boot - gettime(clockMonotonic)
	raw := gettime(clockMonotonicRaw) + suspended
	c.rawOffset = max(c.rawOffset, boot+c.bootOffset-raw)
	moment := raw + c.rawOffset
	c.bootOffset = max(c.bootOffset, moment-gettime(clockBoottime))
	return moment
}

func clockGettime(id uintptr) time.Duration {
	var t syscall.Timespec
	_, _, errno := syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, id, uintptr(unsafe.Pointer(&t)), 0)
	if errno != 0 {
		panic("lockstead: clock_gettime: " + errno.Error())
	}
	return time.Duration(t.Nano())
}
