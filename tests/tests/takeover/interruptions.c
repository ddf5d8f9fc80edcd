/* Preloaded into a command: counts the calls that change a file system. At call $FAULT_AT, the process dies if $FAULT is "crash",
   in the middle of a write. Otherwise, that call and all later ones fail with ENOSPC.
   As on NFS, a deleted file that is still open keeps a hidden name in its folder. */
#define _GNU_SOURCE
#include <errno.h>
#include <linux/fcntl.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

static int is_due(void) {
    static atomic_int calls;
    return ++calls >= atoi(getenv("FAULT_AT"));
}

static int fail(void) {
    static const char text[] = "fault injected\n";
    syscall(SYS_write, STDERR_FILENO, text, sizeof text - 1);
    if (strcmp(getenv("FAULT"), "crash") == 0) kill(getpid(), SIGKILL);
    errno = ENOSPC;
    return -1;
}

#define CALL(...) (is_due() ? fail() : syscall(__VA_ARGS__))

ssize_t write(int fd, const void *data, size_t size) {
    if (fd <= STDERR_FILENO || !is_due()) return syscall(SYS_write, fd, data, size);
    syscall(SYS_write, fd, data, size / 2);
    return fail();
}

ssize_t writev(int fd, const struct iovec *parts, int count) {
    if (fd <= STDERR_FILENO || !is_due()) return syscall(SYS_writev, fd, parts, count);
    syscall(SYS_write, fd, parts->iov_base, parts->iov_len / 2);
    return fail();
}

ssize_t pwrite64(int fd, const void *data, size_t size, off64_t at) {
    if (!is_due()) return syscall(SYS_pwrite64, fd, data, size, at);
    syscall(SYS_pwrite64, fd, data, size / 2, at);
    return fail();
}

ssize_t pwrite(int fd, const void *data, size_t size, off_t at) { return pwrite64(fd, data, size, at); }

/* The machine keeps running, so a real sync would only cost time. */
int fsync(int fd) { return is_due() ? fail() : 0; }

int fdatasync(int fd) { return fsync(fd); }

int ftruncate64(int fd, off64_t size) { return CALL(SYS_ftruncate, fd, size); }

int rename(const char *from, const char *to) { return CALL(SYS_renameat2, AT_FDCWD, from, AT_FDCWD, to, 0); }

int symlink(const char *target, const char *path) { return CALL(SYS_symlinkat, target, AT_FDCWD, path); }

int rmdir(const char *path) { return CALL(SYS_unlinkat, AT_FDCWD, path, AT_REMOVEDIR); }

int mkdir(const char *path, mode_t mode) { return CALL(SYS_mkdirat, AT_FDCWD, path, mode); }

static int is_open(int folder, const char *path) {
    struct stat file, other;
    if (fstatat(folder, path, &file, AT_SYMLINK_NOFOLLOW) != 0 || !S_ISREG(file.st_mode)) return 0;
    for (int fd = 0; fd < 256; fd++)
        if (fstat(fd, &other) == 0 && other.st_dev == file.st_dev && other.st_ino == file.st_ino) return 1;
    return 0;
}

int unlinkat(int folder, const char *path, int flags) {
    if (folder != AT_FDCWD && is_open(folder, path)) return CALL(SYS_renameat2, folder, path, folder, ".nfs", 0);
    return CALL(SYS_unlinkat, folder, path, flags);
}

int unlink(const char *path) { return unlinkat(AT_FDCWD, path, 0); }

int open64(const char *path, int flags, mode_t mode) {
    return flags & O_CREAT && is_due() ? fail() : syscall(SYS_openat, AT_FDCWD, path, flags, mode);
}
