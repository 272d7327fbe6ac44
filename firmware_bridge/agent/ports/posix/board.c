/* An example boiler board as a Linux program. `board PORT [KEY]` serves UDP on 127.0.0.1. KEY is 64 hexadecimal digits. */
#define _GNU_SOURCE
#include "../../agent.h"
#include "port.h"

#include <arpa/inet.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

enum { TEMPERATURE, SETPOINT, BURNER, DOOR, RECIPE, POINTS };
enum { RECIPES = 2, RECIPE_BYTES = 1024, WATCHDOG_MS = 500 };
enum { CONTROL, FLUSH, JOBS };
enum { BUS, LOCKS };

static bool write_setpoint(uint16_t point, const edge_value *value);
static bool load_recipe(uint16_t point, const edge_value *value);
static bool flush(void);

static const edge_point points[POINTS] = {
    {"temperature", "°C", NULL}, {"setpoint", "°C", write_setpoint}, {"burner", "", NULL}, {"door", "", NULL},
    {"recipe", "", load_recipe}};
static const edge_job jobs[JOBS] = {{"control", 10000, 10000, NULL}, {"flush", 0, 0, flush}};
static const char *const locks[LOCKS] = {"bus"};
static const edge_control controls[] = {{"control", EDGE_PRIORITY}};
static edge_point_state point_states[POINTS];
static edge_job_state job_states[JOBS];
static edge_lock_state lock_states[LOCKS];
static uint8_t key[EDGE_KEY_BYTES], recipes[RECIPES * RECIPE_BYTES];
static edge_buffer_state recipe_states[RECIPES];
static const edge_board board = {
    .name = "boiler 1.4", .points = points, .point_states = point_states, .jobs = jobs, .job_states = job_states,
    .locks = locks, .lock_states = lock_states, .controls = controls, .point_count = POINTS, .job_count = JOBS,
    .lock_count = LOCKS, .control_count = 1, .buffers = recipes, .buffer_states = recipe_states, .buffer_count = RECIPES,
    .buffer_bytes = RECIPE_BYTES, .watchdog_ms = WATCHDOG_MS};

static volatile float setpoint = 60;
static volatile bool is_flush_requested, is_control_started;

static edge_value float_value(float number) { return (edge_value){.type = EDGE_FLOAT, .is.real = number}; }
static edge_value bool_value(bool is_on) { return (edge_value){.type = EDGE_BOOL, .is.flag = is_on}; }

static bool write_setpoint(uint16_t point, const edge_value *value) {
    float requested = value->type == EDGE_INT ? (float)value->is.whole : value->is.real;
    if (value->type == EDGE_BOOL || requested < 20 || requested > 90) return false;
    setpoint = requested;
    edge_set(point, float_value(requested));
    return true;
}

/* Load a recipe such as "setpoint 72.5". The client has stored it in a buffer and writes the buffer's handle to this point. */
static bool load_recipe(uint16_t point, const edge_value *value) {
    size_t size;
    char text[RECIPE_BYTES + 1] = "";
    float requested;
    const uint8_t *recipe = value->type == EDGE_INT ? edge_buffer((uint32_t)value->is.whole, &size) : NULL;
    if (recipe == NULL) return false;
    memcpy(text, recipe, size);
    if (sscanf(text, "setpoint %f", &requested) != 1 || !write_setpoint(SETPOINT, &(edge_value){EDGE_FLOAT, {.real = requested}}))
        return false;
    edge_log("recipe loaded, bytes", (int32_t)size);
    edge_set(point, *value);
    return true;
}

static bool flush(void) { return is_flush_requested = true; }

static void *control(void *unused) {
    float temperature = 20;
    edge_posix_thread("control");
    is_control_started = true;
    struct timespec next;
    clock_gettime(CLOCK_MONOTONIC, &next);
    for (;; clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &next, NULL)) {
        next.tv_nsec += 10000000;
        if (next.tv_nsec >= 1000000000) next.tv_nsec -= 1000000000, next.tv_sec++;
        edge_job_begins(CONTROL);
        bool is_on = temperature < setpoint;
        temperature += is_on ? 0.02f : -0.01f;
        edge_lock_wanted(BUS, 0);
        edge_lock_taken(BUS, 0);
        edge_set(TEMPERATURE, float_value((float)(int)(temperature * 10) / 10));
        edge_set(BURNER, bool_value(is_on));
        edge_lock_given(BUS);
        edge_job_ends(CONTROL);
        edge_watchdog_fed();
        if (is_flush_requested) {
            is_flush_requested = false;
            edge_job_begins(FLUSH);
            edge_job_ends(FLUSH);
        }
    }
    return unused;
}

int main(int argc, char **argv) {
    uint8_t request[EDGE_MESSAGE_BYTES], response[EDGE_MESSAGE_BYTES];
    if (argc < 2) return fprintf(stderr, "usage: board PORT [KEY]\n"), 2;
    if (argc > 2) {
        for (int i = 0; i < EDGE_KEY_BYTES; i++) {
            char digits[3] = {argv[2][2 * i], argv[2][2 * i + 1], 0};
            key[i] = (uint8_t)strtoul(digits, NULL, 16);
        }
    }
    edge_posix_thread("agent");
    edge_begin(&board);
    if (argc > 2) edge_require_key(key);
    timer_t report;
    struct itimerspec interval = {.it_interval.tv_sec = 5, .it_value.tv_sec = 5};
    if (timer_create(CLOCK_MONOTONIC, &(struct sigevent){.sigev_notify = SIGEV_NONE}, &report) == 0) {
        timer_settime(report, 0, &interval, NULL);
        edge_posix_timer("report", report);
    }
    edge_set(SETPOINT, float_value(setpoint));
    edge_set_bad(DOOR);
    edge_set_bad(RECIPE);
    edge_log("started", 0);
    pthread_t thread;
    pthread_create(&thread, NULL, control, NULL);
    while (!is_control_started) nanosleep(&(struct timespec){.tv_nsec = 1000000}, NULL);
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons((uint16_t)atoi(argv[1]))}, peer;
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    struct timeval tick = {.tv_usec = 100000};
    int server = socket(AF_INET, SOCK_DGRAM, 0);
    setsockopt(server, SOL_SOCKET, SO_RCVTIMEO, &tick, sizeof tick);
    if (bind(server, (struct sockaddr *)&address, sizeof address)) return perror("bind"), 1;
    puts("ready");
    fflush(stdout);
    while (!edge_posix_is_reset_wanted()) {
        socklen_t length = sizeof peer;
        ssize_t size = recvfrom(server, request, sizeof request, 0, (struct sockaddr *)&peer, &length);
        if (size > 0) {
            size_t response_size = edge_answer(request, (size_t)size, response, sizeof response);
            if (response_size) sendto(server, response, response_size, 0, (struct sockaddr *)&peer, length);
        }
        edge_tick();
    }
    close(server);
    execv("/proc/self/exe", argv);
    return 1;
}
