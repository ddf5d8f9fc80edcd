// A preloaded library that adds the seconds in the file ORDAIN_CLOCK_FILE to the wall clock of one process.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

static int (*real_clock_gettime)(clockid_t, struct timespec *);
static const volatile int64_t *shift_seconds;

__attribute__((constructor)) static void map_shift(void) {
    int file = open(getenv("ORDAIN_CLOCK_FILE"), O_RDONLY);
    shift_seconds = mmap(NULL, sizeof *shift_seconds, PROT_READ, MAP_SHARED, file, 0);
    real_clock_gettime = dlsym(RTLD_NEXT, "clock_gettime");
    if (shift_seconds == MAP_FAILED || real_clock_gettime == NULL) {
        abort();
    }
    close(file);
}

int clock_gettime(clockid_t clock, struct timespec *now) {
    int status = real_clock_gettime(clock, now);
    if (status == 0 && clock == CLOCK_REALTIME) {
        now->tv_sec += *shift_seconds;
    }
    return status;
}
