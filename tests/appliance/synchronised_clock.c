/* Preloaded in a test machine: reports a synchronised clock, and never changes the real one.
   It makes the real system call, so a unit that forbids the query still gets its error. */
#define _GNU_SOURCE
#include <errno.h>
#include <sys/syscall.h>
#include <sys/timex.h>
#include <time.h>
#include <unistd.h>

int adjtimex(struct timex *state) {
    if (state->modes != 0) {
        errno = EPERM;
        return -1;
    }
    if (syscall(SYS_clock_adjtime, CLOCK_REALTIME, state) < 0) {
        return -1;
    }
    state->status = 0;
    state->maxerror = state->esterror = 1000;
    return TIME_OK;
}
