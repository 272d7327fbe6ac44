#include <stdint.h>
#include <sys/types.h>

#define DCMD_PROC_TIDSTATUS 7

typedef struct {
    pid_t pid;
    int tid; /* pthread_t, which is an int on QNX */
    uint32_t stksize;
    uint8_t priority, real_priority, policy, state;
    uint64_t sutime;
} procfs_status;
