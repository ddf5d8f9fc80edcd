/* Preloaded into a node: syncs of files below a folder wait while a symbolic link at $HUNG_LINK points to that folder. */
#define _GNU_SOURCE
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static int is_hung(int fd) {
    char name[32], file[PATH_MAX], folder[PATH_MAX];
    snprintf(name, sizeof name, "/proc/self/fd/%d", fd);
    ssize_t length = readlink(getenv("HUNG_LINK"), folder, sizeof folder);
    return length > 0 && readlink(name, file, sizeof file) >= length && memcmp(file, folder, length) == 0;
}

int fsync(int fd) {
    while (is_hung(fd)) usleep(20000);
    return syscall(SYS_fsync, fd);
}

int fdatasync(int fd) { return fsync(fd); }
