/* Preloaded into a server, this delays each pread, as a disk without a page cache would (slow_disk.py).

   SLOW_DISK names a file of five 64-bit numbers, which the benchmark maps too: the delay in microseconds, the count of reads, the
   count of those that the first thread of a process has made, and the most of these in one iteration of its event loop.
   The fifth is a delay of each sync (slow_node.py). */

#define _GNU_SOURCE
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

static struct { _Atomic int64_t delay_us, reads, main_reads, iteration_reads_max, sync_delay_us; } *shared;
static _Thread_local int64_t iteration_reads;

__attribute__((constructor)) static void map_shared(void) {
    int file = open(getenv("SLOW_DISK"), O_RDWR);
    shared = mmap(NULL, sizeof *shared, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (shared == MAP_FAILED) abort();
    close(file);
}

static void delay(int file) {
    struct stat status;
    if (!shared || fstat(file, &status) || !status.st_size) return; /* the files of /proc have no size */
    shared->reads++;
    if (syscall(SYS_gettid) == getpid()) {
        shared->main_reads++;
        if (++iteration_reads > shared->iteration_reads_max) shared->iteration_reads_max = iteration_reads;
    }
    if (shared->delay_us) usleep(shared->delay_us);
}

ssize_t pread(int file, void *buffer, size_t size, off_t offset) {
    delay(file);
    return syscall(SYS_pread64, file, buffer, size, offset);
}

ssize_t pread64(int file, void *buffer, size_t size, off64_t offset) { return pread(file, buffer, size, offset); }

ssize_t preadv(int file, const struct iovec *parts, int count, off_t offset) {
    delay(file);
    return syscall(SYS_preadv, file, parts, count, offset, 0);
}

static int sync_late(long call, int file) {
    if (shared && shared->sync_delay_us) usleep(shared->sync_delay_us);
    return syscall(call, file);
}

int fsync(int file) { return sync_late(SYS_fsync, file); }

int fdatasync(int file) { return sync_late(SYS_fdatasync, file); }

int epoll_wait(int poller, struct epoll_event *events, int count, int timeout_ms) {
    iteration_reads = 0;
    return epoll_pwait(poller, events, count, timeout_ms, NULL);
}
