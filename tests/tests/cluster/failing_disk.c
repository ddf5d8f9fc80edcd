/* Preloaded into a node: while a symbolic link at $FAILING_LINK points to a folder, the operation $FAILING_OPERATION (Write, Sync or
   Create) fails with $FAILING_ERRNO for the files below that folder. */
#define _GNU_SOURCE
#include <errno.h>
#include <limits.h>
#include <linux/fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

struct iovec;

static int fails_at(const char *operation, const char *file) {
    char folder[PATH_MAX];
    if (strcmp(operation, getenv("FAILING_OPERATION")) != 0) return 0;
    ssize_t length = readlink(getenv("FAILING_LINK"), folder, sizeof folder);
    if (length <= 0 || strncmp(file, folder, length) != 0) return 0;
    errno = atoi(getenv("FAILING_ERRNO"));
    return 1;
}

static int fails(const char *operation, int fd) {
    char name[32], file[PATH_MAX] = {0};
    snprintf(name, sizeof name, "/proc/self/fd/%d", fd);
    return readlink(name, file, sizeof file - 1) > 0 && fails_at(operation, file);
}

ssize_t write(int fd, const void *data, size_t size) { return fails("Write", fd) ? -1 : syscall(SYS_write, fd, data, size); }

ssize_t writev(int fd, const struct iovec *parts, int count) { return fails("Write", fd) ? -1 : syscall(SYS_writev, fd, parts, count); }

ssize_t pwrite(int fd, const void *data, size_t size, off_t at) { return fails("Write", fd) ? -1 : syscall(SYS_pwrite64, fd, data, size, at); }

ssize_t pwrite64(int fd, const void *data, size_t size, off64_t at) { return pwrite(fd, data, size, at); }

int fsync(int fd) { return fails("Sync", fd) ? -1 : syscall(SYS_fsync, fd); }

int fdatasync(int fd) { return fsync(fd); }

int open64(const char *file, int flags, mode_t mode) {
    return flags & O_CREAT && fails_at("Create", file) ? -1 : syscall(SYS_openat, AT_FDCWD, file, flags, mode);
}
