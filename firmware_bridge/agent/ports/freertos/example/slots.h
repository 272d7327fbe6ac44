/* The example's flash memory: the files `slot0` and `slot1` in the current directory. */
#ifndef EXAMPLE_SLOTS_H
#define EXAMPLE_SLOTS_H

#include "agent.h"

enum { IMAGE_BYTES_MAX = 1 << 20 };

/* A slot's trailer: one byte after the space for its image. */
typedef enum { UNMARKED, MARKED_FOR_TEST, MARKED_PERMANENT, ON_TRIAL } trailer;

extern const edge_slots slots;
extern const char *const SLOT_FILES[2];

bool read_trailer(uint8_t slot, trailer *found);
bool write_trailer(uint8_t slot, trailer value);

#endif
