/* The agent in a board's firmware. It reports tasks, memory, interrupts, timing and points to the gateway over SMP.
 *
 * It uses no heap and runs in one task. The firmware declares what may be written and controlled; everything else is
 * read-only. */
#ifndef EDGE_AGENT_H
#define EDGE_AGENT_H

#include "cbor.h"
#include "port.h"

#ifdef __cplusplus
extern "C" {
#endif

#ifndef EDGE_GROUP
#define EDGE_GROUP 100 /* SMP group number; change it if your firmware already uses this one */
#endif

#ifndef EDGE_FLASH_BLOCK_BYTES
#define EDGE_FLASH_BLOCK_BYTES 32 /* at least 32, and a multiple of the smallest unit that the flash memory can write */
#endif

enum {
    EDGE_KEY_BYTES = 32,
    EDGE_MESSAGE_BYTES = 512,
    EDGE_SESSIONS = 4,      /* concurrent clients */
    EDGE_LEASES = 8,        /* active controls, which are reverted automatically */
    EDGE_EVENTS = 16,       /* events kept for clients; the log keeps the same number of lines */
    EDGE_LEASE_MS_MAX = 600000
};

/* Names longer than 32 bytes are truncated. */
typedef struct {
    const char *name;
    const char *unit;
    bool (*write)(uint16_t point, const edge_value *value); /* NULL: read-only. Returns false to reject the value */
} edge_point;

typedef struct {
    edge_value value;
    uint32_t changed; /* value of the global change counter at this point's last change */
    uint32_t at_ms;
    bool is_good;
} edge_point_state;

typedef struct {
    const char *name;
    uint32_t period_us;   /* 0: runs on demand only */
    uint32_t deadline_us; /* measured from the time the job is due */
    bool (*start)(void);  /* NULL: clients cannot start the job */
} edge_job;

typedef struct {
    uint64_t due_us, begun_us; /* due_us is 0 if no run is due */
    uint32_t runs, missed, longest_us, latest_us;
    uint32_t task; /* the task that last ran the job */
    bool is_missed; /* the current run has already been counted as missed */
    bool is_running;
} edge_job_state;

typedef struct {
    uint32_t owner, waiters, inversions, longest_wait_us;
    uint64_t waits_since_us;
    int32_t owner_priority;
    bool is_taken;
} edge_lock_state;

/* A handler cannot take the agent's lock, so each field has one writer, and the shared ones fit in one word. */
typedef struct {
    uint64_t begun_us;                  /* the handler's */
    volatile uint32_t runs, longest_us; /* written by the handler, read by the agent's task */
    uint64_t count;                     /* the agent's task extends `runs` to 64 bits */
} edge_interrupt_state;

typedef struct {
    const edge_interrupt *declared;
    edge_interrupt_state *states;
    uint16_t count;
    /* Disable or enable an interrupt that the board's `controls` allow with EDGE_MASK. Returns false if it cannot. May be NULL. */
    bool (*mask)(uint32_t number, bool is_masked);
} edge_interrupts;

/* State of a buffer that a client fills for the application. */
typedef struct {
    uint64_t until_us;
    uint32_t handle; /* 0: free */
    uint16_t size;
} edge_buffer_state;

typedef enum { EDGE_SUSPEND = 1, EDGE_PRIORITY = 2, EDGE_MASK = 4 } edge_control_kind;

/* The controls that a client may apply to the task or interrupt with this name. */
typedef struct {
    const char *name;
    uint8_t allowed; /* bitwise OR of edge_control_kind values */
} edge_control;

typedef struct {
    const char *name; /* firmware name and version */
    const edge_point *points;
    edge_point_state *point_states;
    const edge_job *jobs;
    edge_job_state *job_states;
    const char *const *locks;
    edge_lock_state *lock_states;
    const edge_control *controls;
    uint8_t *buffers; /* buffer_count contiguous buffers of buffer_bytes each; NULL: none */
    edge_buffer_state *buffer_states;
    uint16_t point_count, job_count, lock_count, control_count, buffer_count, buffer_bytes;
    uint32_t watchdog_ms; /* watchdog timeout; 0: no watchdog */
    uint32_t trial_ms;    /* the agent resets the board if a new image is not confirmed within this time; 0: never */
} edge_board;

/* What the bootloader does at the next boot. The numbers are those of MCUboot's boot_swap_type. */
enum { EDGE_BOOT_SAME = 1, EDGE_BOOT_TEST, EDGE_BOOT_PERMANENT, EDGE_BOOT_REVERT };

/* MCUboot's upgrade strategies, numbered as in SMP. The gateway updates a board by itself only if it swaps. */
typedef enum { EDGE_SWAP_USING_SCRATCH = 1, EDGE_OVERWRITE_ONLY, EDGE_SWAP_USING_MOVE } edge_boot_mode;

/* The board's two slots for MCUboot images. Slot 0 holds the running image, and the agent changes only slot 1. The functions
 * run in the agent's task, and return false if they fail. */
typedef struct {
    edge_boot_mode mode;
    uint32_t image_bytes_max; /* the size of a slot without the bootloader's trailer */
    bool (*read)(uint8_t slot, uint32_t offset, void *data, size_t size);
    bool (*erase)(void); /* all of slot 1, including the trailer */
    /* Write one block of EDGE_FLASH_BLOCK_BYTES to slot 1. Blocks come once each and in order, except that the first is last. */
    bool (*write)(uint32_t offset, const void *data, size_t size);
    int (*next_boot)(void);          /* EDGE_BOOT_…; any other number is a failure */
    bool (*mark)(bool is_permanent); /* make slot 1 boot next */
    bool (*confirm)(void);           /* keep the running image */
} edge_slots;

void edge_begin(const edge_board *board);

/* Call after edge_begin on every board that is reachable over a network. The key is not copied. */
void edge_require_key(const uint8_t key[EDGE_KEY_BYTES]);

/* Call after edge_begin, and before enabling these interrupts. It needs interrupts.c. `interrupts` is not copied. */
void edge_watch_interrupts(const edge_interrupts *interrupts);

/* Call after edge_begin to serve SMP's image commands. It needs images.c and hmac.c. `slots` is not copied. */
void edge_allow_updates(const edge_slots *slots);

/* Call these from any task, but not from interrupts. */
void edge_set(uint16_t point, edge_value value);
void edge_set_bad(uint16_t point); /* the point currently has no valid value */
void edge_job_begins(uint16_t job);
void edge_job_ends(uint16_t job);
void edge_lock_wanted(uint16_t lock, int32_t priority); /* priority of the requesting task */
void edge_lock_taken(uint16_t lock, int32_t priority);
void edge_lock_given(uint16_t lock);
void edge_lock_given_up(uint16_t lock); /* the task timed out waiting for the lock */
void edge_watchdog_fed(void);
void edge_log(const char *text, int32_t number); /* the text is not copied, so pass a literal */

/* Call these first and last in an interrupt's handler, with its index in `declared`. They take no lock and call only
 * edge_port_now_us. Handlers may nest, but one interrupt's handler must not run twice at the same time. */
void edge_interrupt_begins(uint16_t interrupt);
void edge_interrupt_ends(uint16_t interrupt);

/* Return the data that a client wrote to a buffer, or NULL once its lease has ended. The client passes the handle to the
 * application by writing it to a point. */
const uint8_t *edge_buffer(uint32_t handle, size_t *size);

/* Handle one SMP request and return the size of the response, or 0 if there is none. Call it from the agent's task.
 * `request` and `answer` must not overlap. */
size_t edge_answer(const uint8_t *request, size_t size, uint8_t *answer, size_t room);

/* Expire leases, detect hung jobs, and roll back an unconfirmed image. Call it from the agent's task ten times per second. */
void edge_tick(void);

/* Return whether the standard SMP commands may change the board now. Without a key they always may; with a key, only while a
 * client that has the key has unlocked them. */
bool edge_is_service_open(void);

/* End all leases. Call it before stopping the agent. The SMP reset command calls it automatically. */
void edge_end(void);

#ifdef __cplusplus
}
#endif

#endif
