// Slow syncs for a node that preloads this library. See disks.rs.

#define _GNU_SOURCE
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static int slowly(long call, int fd) {
    const char *delay = getenv("SLOW_SYNC_DELAY"), *mark = getenv("SLOW_SYNC_MARK");
    const char *gate = getenv("SLOW_SYNC_GATE");
    struct stat file;
    while (gate && truncate(gate, 1) == 0) {
        usleep(10000);
    }
    if (delay && mark && stat(delay, &file) == 0 && file.st_size > 0) {
        struct timespec left = {file.st_size / 1000, file.st_size % 1000 * 1000000};
        close(open(mark, O_WRONLY | O_CREAT | O_CLOEXEC, 0600));
        while (nanosleep(&left, &left) != 0) {
        }
    }
    return (int)syscall(call, fd);
}

int fsync(int fd) { return slowly(SYS_fsync, fd); }

int fdatasync(int fd) { return slowly(SYS_fdatasync, fd); }
