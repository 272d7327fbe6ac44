#include "vxWorks.h"

typedef struct desk_task *TASK_ID;
typedef struct {
    size_t td_stackSize;
    ptrdiff_t td_stackMargin;
} TASK_DESC;

int taskIdListGet(TASK_ID out[], int capacity);
TASK_ID taskIdSelf(void);
char *taskName(TASK_ID task);
BOOL taskIsReady(TASK_ID task);
BOOL taskIsSuspended(TASK_ID task);
STATUS taskInfoGet(TASK_ID task, TASK_DESC *out);
STATUS taskPriorityGet(TASK_ID task, int *priority);
STATUS taskPrioritySet(TASK_ID task, int priority);
