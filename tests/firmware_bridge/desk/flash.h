/* Flash memory with two slots and a bootloader. It aborts if the agent breaks a promise of `edge_slots`. */
#ifndef DESK_FLASH_H
#define DESK_FLASH_H

#include "agent.h"

enum { DESK_SLOT_BYTES = 1024, DESK_NEVER = -1 };

typedef struct {
    uint8_t bytes[DESK_SLOT_BYTES];
    uint32_t size, hash_at;
    uint8_t sha[32]; /* of the whole file */
} desk_file;

extern const edge_slots desk_slots;
extern uint8_t desk_flash[2][DESK_SLOT_BYTES];
extern int desk_next_boot;
extern int desk_bytes_until_cut; /* the power fails after this many changed bytes, or DESK_NEVER */
extern uint32_t desk_erasures;
extern int desk_unreadable_slot; /* or DESK_NEVER */
extern bool desk_loses_writes;

desk_file desk_image(uint8_t major, uint32_t program_size); /* version MAJOR.2.300.70000 */
void desk_hash_file(desk_file *file);
void desk_install(const desk_file *file); /* as the factory does */
void desk_boot(void);                     /* this bootloader trusts any image that has a header */

#endif
