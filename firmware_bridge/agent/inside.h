/* Internal declarations of the agent. Your firmware includes only agent.h. */
#ifndef EDGE_INSIDE_H
#define EDGE_INSIDE_H

#include "agent.h"

enum { /* result codes */
    OK = 0, FAILED = 1, NO_MEMORY = 2, INVALID = 3, MISSING = 5, BAD_STATE = 6, TOO_LONG = 7, NOT_SUPPORTED = 8, BUSY = 10,
    DENIED = 11, SESSION_EXPIRED = 256, REJECTED
};
enum { HEADER_BYTES = 8 }; /* size of the SMP header */
enum { READ, WRITE = 2, RESPONSE = 1 };
enum { SYSTEM_GROUP = 0, IMAGE_GROUP = 1 };
enum { /* commands of the agent's group */
    ABOUT, TASKS, MEMORY, INTERRUPTS, JOBS, LOCKS, POINTS, VALUES, EVENTS, TIMERS, LOG, /* read */
    BUFFER,                                                                             /* read and write */
    OPEN, SET, START, CONTROL, SERVICE                                                  /* write */
};

typedef enum { LINE, MISSED, INVERSION, LEASE_ENDED } edge_event_kind;

typedef struct {
    uint32_t number, at_ms, value;
    const char *text; /* NULL unless this is a log line */
    uint16_t which;
    uint8_t kind;
} edge_event;

typedef struct {
    uint32_t added;
    edge_event last[EDGE_EVENTS];
} edge_events;

/* Write the entry at `index` as a list. Return false if `index` is past the last entry. */
typedef bool write_entry(edge_out *out, uint32_t index);

/* key.c, interrupts.c and images.c are optional, so the other files reach them only through pointers. */
typedef struct {
    const edge_board *board;
    bool (*is_signed)(const uint8_t *request, size_t size); /* NULL: changes need no key */
    const edge_interrupts *interrupts; /* NULL: not supported */
    write_entry *write_interrupt;
    void (*update_interrupt_counts)(void);
    const edge_slots *slots; /* NULL: no updates */
    uint16_t (*handle_update)(const uint8_t *header, edge_in body, edge_out *out);
    uint8_t nonce[8]; /* new at each boot, which invalidates earlier signatures */
    uint32_t changes, sessions_opened, buffers_allocated;
    uint32_t renumbered; /* number of times the change or event counter has wrapped around */
    edge_events events, log;
    uint64_t fed_us; /* when the watchdog was last fed */
    uint32_t longest_unfed_us;
    uint64_t last_clamp_us; /* when edge_clamp_old_timestamps last checked the timestamps */
    bool is_low_urgent; /* cached, because only the agent's task may call edge_port_system */
} edge_shared;

extern edge_shared edge_agent;

/* agent.c */
edge_system edge_read_system(void);

/* answers.c: write a key and its value to a map */
void edge_write_field(edge_out *out, const char *key, uint32_t number);
void edge_write_flag_field(edge_out *out, const char *key, bool flag);
void edge_write_text_field(edge_out *out, const char *key, const char *value);
void edge_begin_list_field(edge_out *out, const char *key);

/* reports.c */
void edge_add_event(edge_event_kind kind, uint16_t which, uint32_t value); /* the caller holds the lock */
void edge_clamp_old_timestamps(uint64_t now_us);
void edge_check_deadlines(uint64_t now_us); /* also detects hung jobs, which never call edge_job_ends */
uint64_t edge_now_ms(void);
uint64_t edge_lease_end_us(uint32_t duration_ms);
uint32_t edge_elapsed_us(uint64_t from, uint64_t to);

/* controls.c */
bool edge_is_masked(uint32_t number);
void edge_clear_leases(void);
void edge_expire_leases(uint64_t now_us);
/* Suspend a task, change its priority or mask an interrupt for `ms` milliseconds. An `ms` of 0 reverts the control. */
uint16_t edge_change_control(edge_in body);

/* buffers.c */
uint16_t edge_change_buffer(edge_in body, uint32_t *handle); /* allocate, write to or release a buffer */
uint16_t edge_read_buffer(edge_in body, edge_out *out);
void edge_expire_buffers(uint64_t now_us);

/* answers.c */
size_t edge_truncated_size(const char *text, size_t max); /* at most `max` bytes, without splitting a UTF-8 character */
void edge_write_name(edge_out *out, const char *name);     /* truncated, so that an entry fits in a page */
uint16_t edge_handle_read(uint8_t command, edge_in body, edge_out *out);
void edge_write_task_statistics(edge_out *out); /* for clients that do not support the agent's group */
void edge_write_group_details(edge_out *out);   /* lets clients find the group's number by its name */

#endif
