/* An LD_PRELOAD library that shifts the wall clock and delays or fails file syncs.
 * Its settings are three 64-bit integers in a memory-mapped file that the harness writes.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

#define PAGE_BYTES 4096
#define SECOND_NS 1000000000LL
#define STEP_US_MAX 100000

enum { WALL_OFFSET_NS, SYNC_DELAY_US, SYNCS_THAT_FAIL, ORDERS };

static _Atomic int64_t none[ORDERS];
static _Atomic int64_t *orders = none;

static int (*real_clock_gettime)(clockid_t, struct timespec *);
static int (*real_fsync)(int);
static int (*real_fdatasync)(int);

__attribute__((constructor)) static void begin(void)
{
    const char *path = getenv("CHAOS_SHIM_ORDERS");
    int file = path ? open(path, O_RDWR | O_CLOEXEC) : -1;
    real_clock_gettime = (int (*)(clockid_t, struct timespec *))dlsym(RTLD_NEXT, "clock_gettime");
    real_fsync = (int (*)(int))dlsym(RTLD_NEXT, "fsync");
    real_fdatasync = (int (*)(int))dlsym(RTLD_NEXT, "fdatasync");
    if (file >= 0) {
        void *page = mmap(NULL, PAGE_BYTES, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
        if (page != MAP_FAILED)
            orders = page;
        close(file);
    }
}

int clock_gettime(clockid_t clock, struct timespec *time)
{
    if (!real_clock_gettime)
        begin();
    int got = real_clock_gettime(clock, time);
    int64_t offset_ns = orders[WALL_OFFSET_NS];
    if (got == 0 && offset_ns != 0 && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE)) {
        int64_t ns = time->tv_sec * SECOND_NS + time->tv_nsec + offset_ns;
        time->tv_sec = ns / SECOND_NS;
        time->tv_nsec = ns % SECOND_NS;
    }
    return got;
}

/* Applies the sync delay, then returns whether this sync must fail. Each failure decrements the counter. */
static int fails(void)
{
    /* The delay is read again after each step, so that clearing it releases a sync that hangs. */
    for (int64_t waited_us = 0, left_us; (left_us = orders[SYNC_DELAY_US] - waited_us) > 0;) {
        int64_t step_us = left_us < STEP_US_MAX ? left_us : STEP_US_MAX;
        struct timespec wait = {0, step_us * 1000};
        nanosleep(&wait, NULL);
        waited_us += step_us;
    }
    int64_t left = orders[SYNCS_THAT_FAIL];
    while (left > 0) {
        if (__atomic_compare_exchange_n((int64_t *)&orders[SYNCS_THAT_FAIL], &left, left - 1, 0, __ATOMIC_SEQ_CST,
                                        __ATOMIC_SEQ_CST)) {
            errno = EIO;
            return 1;
        }
    }
    return 0;
}

int fsync(int file)
{
    return fails() ? -1 : real_fsync(file);
}

int fdatasync(int file)
{
    return fails() ? -1 : real_fdatasync(file);
}
