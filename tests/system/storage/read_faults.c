/* LD_PRELOAD shim: pread fails with EIO as the file $READ_FAULTS says: "SUFFIX START END SKIP COUNT".
 * Of the reads that touch bytes START..END of a file whose name ends in SUFFIX ("*": any, "#N": inode N), the first
 * SKIP succeed and the next COUNT fail. Each failure appends a byte to that file. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

static int fails(int fd, long long size, long long at) {
    static long long seen, last_skip;
    char rule[128] = "", suffix[32], link[32], name[4096] = "";
    long long start, end, skip, count;
    int failed = 0, rules = open(getenv("READ_FAULTS"), O_RDWR | O_APPEND);
    if (rules < 0) return 0;
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    ssize_t length = readlink(link, name, sizeof name - 1);
    if (read(rules, rule, sizeof rule - 1) > 0
        && sscanf(rule, "%31s %lld %lld %lld %lld", suffix, &start, &end, &skip, &count) == 5) {
        ssize_t stem = length - strlen(suffix);
        struct stat file;
        int chosen = *suffix == '*' || (stem >= 0 && !strcmp(name + stem, suffix));
        if (*suffix == '#') chosen = !fstat(fd, &file) && file.st_ino == strtoull(suffix + 1, NULL, 10);
        if (skip != last_skip) seen = 0, last_skip = skip;
        if (chosen && at < end && at + size > start)
            failed = ++seen > skip && seen <= skip + count && write(rules, "!", 1);
    }
    close(rules);
    return failed;
}

ssize_t pread64(int fd, void *to, size_t size, off64_t at) {
    int before = errno, failed = fails(fd, size, at);
    errno = failed ? EIO : before;
    return failed ? -1 : syscall(SYS_pread64, fd, to, size, at);
}
