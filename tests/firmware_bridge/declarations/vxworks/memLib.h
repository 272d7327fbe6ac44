#include "vxWorks.h"

typedef struct desk_partition *PART_ID;
typedef struct {
    unsigned long numBytesFree, numBlocksFree, numBytesAlloc, numBlocksAlloc;
} MEM_PART_STATS;

extern PART_ID memSysPartId;

STATUS memPartInfoGet(PART_ID partition, MEM_PART_STATS *out);
int memPartFindMax(PART_ID partition);
