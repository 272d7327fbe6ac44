/* The declarations that the agent's port uses, following Wind River's public reference manuals. IDs have 64 bits. */
#ifndef VXWORKS_H
#define VXWORKS_H

#include <stddef.h>
#include <stdint.h>

#define OK 0
#define ERROR (-1)
#define WAIT_FOREVER (-1)

typedef int STATUS;
typedef int BOOL;

#endif
