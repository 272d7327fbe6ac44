/* Internal declarations of the agent. Your firmware includes only agent.h. */
#ifndef EDGE_INSIDE_H
#define EDGE_INSIDE_H

#include "agent.h"

enum { /* result codes */
    OK = 0, NO_MEMORY = 2, INVALID = 3, MISSING = 5, TOO_LONG = 7, NOT_SUPPORTED = 8, BUSY = 10, DENIED = 11,
    SESSION_EXPIRED = 256, REJECTED
};
enum { HEADER_BYTES = 8 }; /* size of the SMP header */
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

typedef struct {
    const edge_board *board;
    bool (*is_signed)(const uint8_t *request, size_t size); /* NULL: changes need no key */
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

static inline uint32_t now_ms(void) { return (uint32_t)(edge_port_now_us() / 1000); }

/* answers.c: write a key and a number to a map */
void edge_write_field(edge_out *out, const char *key, uint32_t number);

/* reports.c */
void edge_add_event(edge_event_kind kind, uint16_t which, uint32_t value); /* the caller holds the lock */
void edge_clamp_old_timestamps(uint64_t now_us);
void edge_check_deadlines(uint64_t now_us); /* also detects hung jobs, which never call edge_job_ends */
uint32_t edge_elapsed_us(uint64_t from, uint64_t to);

/* controls.c */
bool edge_has_unlisted_tasks(void); /* whether tasks may exist that edge_port_task does not list */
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
uint16_t edge_handle_read(uint8_t command, edge_in body, edge_out *out);
void edge_write_task_statistics(edge_out *out); /* for clients that do not support the agent's group */
void edge_write_group_details(edge_out *out);   /* lets clients find the group's number by its name */

#endif
