#include <sched.h>
#include <sys/types.h>

int SchedSet(pid_t process, int thread, int policy, const struct sched_param *parameters);
