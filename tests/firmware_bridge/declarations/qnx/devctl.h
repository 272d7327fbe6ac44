/* The declarations that the agent's port uses, following the QNX SDP 8.0 manuals. */
#include <stddef.h>

int devctl(int file, int command, void *data, size_t size, int *info);
