/* A library for LD_PRELOAD that imitates a slow processor and an SD card. It needs neither root nor cgroups.
 *
 * SLOW_BOARD_FACTOR: a timer interrupts each thread as it uses CPU time, and makes it sleep until its work has taken so
 * many times as long. The time that the thread has waited for a core counts as slept, so other load changes little.
 * A thread that holds Python's GIL keeps its debt until it has released the GIL. Otherwise the threads that wait for the
 * GIL would wake in vain throughout the sleep, and be slowed for that work too.
 *
 * SLOW_BOARD_PAUSE: each sync takes 5 to 50 ms, and then waits for as long as this file exists.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <semaphore.h>
#include <signal.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define MS 1000000LL
#define CREDIT_MAX (50 * MS) /* that a thread keeps after it has waited for a core */

extern int PyGILState_Check(void) __attribute__((weak)); /* NULL in other programs */

static double factor;
static const char *pause_file;
static __thread __attribute__((tls_model("initial-exec"))) struct {
    int64_t used, waited, owed;
} thread;

static int64_t nanoseconds(clockid_t clock) {
    struct timespec time;
    clock_gettime(clock, &time);
    return time.tv_sec * 1000 * MS + time.tv_nsec;
}

static void sleep_for(int64_t time) {
    struct timespec left = {time / (1000 * MS), time % (1000 * MS)};
    while (nanosleep(&left, &left) && errno == EINTR) continue;
}

static int64_t waited_for_a_core(void) {
    char text[96] = {0};
    int file = open("/proc/thread-self/schedstat", O_RDONLY | O_CLOEXEC);
    if (file < 0) return thread.waited;
    const char *second_field = syscall(SYS_read, file, text, sizeof text - 1) > 0 ? strchr(text, ' ') : NULL;
    close(file);
    return second_field ? atoll(second_field) : thread.waited;
}

static void pay_debt(void) {
    if (thread.owed <= 0 || (PyGILState_Check && PyGILState_Check())) return;
    int64_t owed = thread.owed;
    thread.owed = 0;
    sleep_for(owed);
}

static void slow_down(int signal) {
    (void)signal;
    int error = errno;
    int64_t used = nanoseconds(CLOCK_THREAD_CPUTIME_ID), waited = waited_for_a_core();
    thread.owed += (int64_t)((factor - 1) * (used - thread.used)) - (waited - thread.waited);
    thread.used = used;
    thread.waited = waited;
    if (thread.owed < -CREDIT_MAX) thread.owed = -CREDIT_MAX;
    pay_debt();
    errno = error;
}

__attribute__((constructor)) static void begin(void) {
    const char *given = getenv("SLOW_BOARD_FACTOR");
    pause_file = getenv("SLOW_BOARD_PAUSE");
    if (!given || (factor = atof(given)) <= 1) return;
    thread.used = nanoseconds(CLOCK_THREAD_CPUTIME_ID); /* an exec keeps both */
    thread.waited = waited_for_a_core();
    struct sigaction action = {.sa_handler = slow_down, .sa_flags = SA_RESTART};
    sigaction(SIGURG, &action, NULL); /* a signal that is harmless without a handler */
    struct sigevent event = {.sigev_notify = SIGEV_SIGNAL, .sigev_signo = SIGURG};
    struct itimerspec period = {{0, MS}, {0, MS}};
    timer_t timer;
    if (timer_create(CLOCK_PROCESS_CPUTIME_ID, &event, &timer) || timer_settime(timer, 0, &period, NULL)) abort();
}

/* Python releases the GIL for these calls, and each thread makes one of them often. */
#define PAYS_FIRST(type, name, parameters, arguments) \
    type name parameters {                            \
        static type(*real) parameters;                \
        if (!real) real = dlsym(RTLD_NEXT, #name);    \
        pay_debt();                                   \
        return real arguments;                        \
    }

PAYS_FIRST(int, epoll_wait, (int set, struct epoll_event *events, int most, int ms), (set, events, most, ms))
PAYS_FIRST(int, epoll_pwait, (int set, struct epoll_event *events, int most, int ms, const sigset_t *mask),
           (set, events, most, ms, mask))
PAYS_FIRST(ssize_t, read, (int file, void *buffer, size_t size), (file, buffer, size))
PAYS_FIRST(int, sem_wait, (sem_t *lock), (lock))
PAYS_FIRST(int, sem_clockwait, (sem_t *lock, clockid_t clock, const struct timespec *until), (lock, clock, until))

static void wait_for_the_card(void) {
    pay_debt();
    if (!pause_file) return;
    double chance = nanoseconds(CLOCK_MONOTONIC) / 1000 % 997 / 997.0;
    sleep_for(5 * MS + (int64_t)(45 * MS * chance * chance));
    while (access(pause_file, F_OK) == 0) sleep_for(10 * MS);
}

int fsync(int file) {
    wait_for_the_card();
    return syscall(SYS_fsync, file);
}

int fdatasync(int file) {
    wait_for_the_card();
    return syscall(SYS_fdatasync, file);
}
