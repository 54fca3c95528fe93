// Uses the wall clock in every way that avoids the vDSO, once it has jumped by an hour in the direction of the argument.
// Prints "up", then a line for each way that works, then "done".
#define _GNU_SOURCE
#include <errno.h>
#include <pthread.h>
#include <semaphore.h>
#include <spawn.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/timerfd.h>
#include <sys/wait.h>
#include <unistd.h>

#define SECOND 1000000000LL
#define WAIT (SECOND / 20)

static int64_t begun;

static int64_t now(clockid_t clock) {
    struct timespec time;
    clock_gettime(clock, &time);
    return time.tv_sec * SECOND + time.tv_nsec;
}

static struct timespec after(clockid_t clock, int64_t ns) {
    begun = now(CLOCK_MONOTONIC);
    ns += now(clock);
    return (struct timespec){ns / SECOND, ns % SECOND};
}

static void report(const char *name, int works) { printf("%s%s\n", name, works ? "" : " failed"); }

// A wait that the kernel ends at once would make its caller spin.
static void waited(const char *name, int has_timed_out) {
    report(name, has_timed_out && now(CLOCK_MONOTONIC) - begun >= WAIT * 9 / 10);
}

static int is_now(time_t seconds) { return llabs(now(CLOCK_REALTIME) / SECOND - seconds) < 600; }

static void timer(const char *name, clockid_t clock) {
    int timer = timerfd_create(clock, 0);
    uint64_t count;
    timerfd_settime(timer, TFD_TIMER_ABSTIME, &(struct itimerspec){.it_value = after(clock, WAIT)}, NULL);
    waited(name, read(timer, &count, sizeof count) > 0);
}

static void *post(void *semaphore) {
    usleep(WAIT / 1000);
    sem_post(semaphore);
    return NULL;
}

static void *replace_process(void *program) {
    execl("/absent", "absent", NULL);
    execl(program, program, "last", NULL);
    abort();
}

static void use_clock(void) {
    struct timespec time;
    struct timeval value;
    report("clock_gettime", !syscall(SYS_clock_gettime, CLOCK_REALTIME, &time) && is_now(time.tv_sec));
    report("gettimeofday", !syscall(SYS_gettimeofday, &value, NULL) && is_now(value.tv_sec));
    report("time", is_now(syscall(SYS_time, NULL)) && is_now(now(CLOCK_TAI) / SECOND));

    pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
    pthread_cond_t condition = PTHREAD_COND_INITIALIZER;
    pthread_mutex_lock(&mutex);
    time = after(CLOCK_REALTIME, WAIT);
    waited("condition", pthread_cond_timedwait(&condition, &mutex, &time) == ETIMEDOUT);
    time = after(CLOCK_REALTIME, WAIT);
    waited("sleep", !clock_nanosleep(CLOCK_REALTIME, TIMER_ABSTIME, &time, NULL));
    timer("timer", CLOCK_REALTIME);
    timer("monotonic-timer", CLOCK_MONOTONIC);

    sem_t semaphore;
    pthread_t thread;
    sem_init(&semaphore, 0, 0);
    time = after(CLOCK_REALTIME, 600 * SECOND);
    pthread_create(&thread, NULL, post, &semaphore);
    report("woken", !sem_timedwait(&semaphore, &time));
}

int main(int count, char **words) {
    setvbuf(stdout, NULL, _IOLBF, 0);
    if (count > 1 && (words[1][0] == 's' || words[1][0] == 'l')) {
        report(words[1], is_now(atoll(getenv("NOW"))));
        if (words[1][0] == 's') return 0;
        puts("done");
        for (;;) pause();
    }
    // Ahead, only the jump can end this wait. Back, it ends at once.
    int64_t before = now(CLOCK_REALTIME);
    struct timespec time = after(CLOCK_REALTIME, words[1][0] == 'a' ? 1800 * SECOND : 0);
    puts("up");
    clock_nanosleep(CLOCK_REALTIME, TIMER_ABSTIME, &time, NULL);
    while (llabs(now(CLOCK_REALTIME) - before) < 1800 * SECOND) usleep(1000);
    use_clock();

    char seconds[24];
    snprintf(seconds, sizeof seconds, "%lld", now(CLOCK_REALTIME) / SECOND);
    setenv("NOW", seconds, 1);
    pid_t child;
    posix_spawn(&child, words[0], NULL, NULL, (char *[]){words[0], "spawned", NULL}, environ);
    waitpid(child, NULL, 0);
    pthread_t thread;
    pthread_create(&thread, NULL, replace_process, words[0]);
    for (;;) pause();
}
