// A board with the FreeRTOS kernel as a Linux program: `board PORT` serves UDP on 127.0.0.1.
// It is C++, so that it links only if the agent's headers declare C linkage.
#include "agent.h"
#include "ports/freertos/port.h"

#include "FreeRTOS.h"
#include "task.h"
#include "timers.h"

#include <arpa/inet.h>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <sys/random.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

enum { CYCLES, PRIORITY, WORKERS, SKIP_S, DELETE_PUMP, POINTS };
enum { WORKERS_MAX = 20 };

static TaskHandle_t control_task, pump_task, workers[WORKERS_MAX];
static int worker_count, server;
static uint64_t skipped_us;

uint64_t edge_freertos_now_us(void) {
    timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return skipped_us + uint64_t(now.tv_sec) * 1000000 + uint64_t(now.tv_nsec) / 1000;
}

void edge_freertos_random(uint8_t *bytes, size_t size) {
    if (getentropy(bytes, size)) abort();
}

const char *edge_freertos_reset_reason(void) { return "power"; }
bool edge_freertos_reset(void) { return false; }
bool edge_freertos_is_trial(void) { return false; }
extern "C" void vApplicationIdleHook(void) { usleep(1000); }

static void set_number(uint16_t point, int32_t number) {
    edge_value value = {};
    value.type = EDGE_INT;
    value.is.whole = number;
    edge_set(point, value);
}

static void sleep_forever(void *) {
    for (;;) vTaskDelay(configTICK_RATE_HZ);
}

static TaskHandle_t start(TaskFunction_t run, const char *name, UBaseType_t priority) {
    TaskHandle_t task = nullptr;
    if (xTaskCreate(run, name, configMINIMAL_STACK_SIZE, nullptr, priority, &task) != pdPASS) abort();
    return task;
}

// Points that let the test set the number of extra tasks, advance the agent's clock, and delete a task.
static bool write_point(uint16_t point, const edge_value *value) {
    int32_t number = value->is.whole;
    if (value->type != EDGE_INT || number < 0 || (point == WORKERS && number > WORKERS_MAX)) return false;
    while (point == WORKERS && worker_count < number) workers[worker_count++] = start(sleep_forever, "worker", 1);
    while (point == WORKERS && worker_count > number) vTaskDelete(workers[--worker_count]);
    if (point == SKIP_S) skipped_us += uint64_t(number) * 1000000;
    if (point == DELETE_PUMP) vTaskDelete(pump_task);
    set_number(point, number);
    return true;
}

static void control(void *) {
    for (int32_t cycles = 1;; cycles++) {
        edge_job_begins(0);
        set_number(CYCLES, cycles);
        edge_job_ends(0);
        vTaskDelay(2);
    }
}

static void agent(void *) {
    static uint8_t request[EDGE_MESSAGE_BYTES], response[EDGE_MESSAGE_BYTES];
    for (;; vTaskDelay(1)) {
        sockaddr_in peer;
        socklen_t length = sizeof peer;
        set_number(PRIORITY, int32_t(uxTaskPriorityGet(control_task)));
        ssize_t size = recvfrom(server, request, sizeof request, MSG_DONTWAIT, (sockaddr *)&peer, &length);
        size_t response_size = size > 0 ? edge_answer(request, size_t(size), response, sizeof response) : 0;
        if (response_size) sendto(server, response, response_size, 0, (sockaddr *)&peer, length);
        edge_tick();
    }
}

int main(int argc, char **argv) {
    static const edge_point points[POINTS] = {
        {"cycles", "", nullptr},    {"priority", "", nullptr},        {"workers", "", write_point},
        {"skip", "s", write_point}, {"delete_pump", "", write_point}};
    static const edge_job jobs[] = {{"control", 0, 0, nullptr}};
    static const edge_control controls[] = {{"control", EDGE_SUSPEND | EDGE_PRIORITY}, {"pump", EDGE_SUSPEND | EDGE_PRIORITY}};
    static edge_point_state point_states[POINTS];
    static edge_job_state job_states[1];
    static edge_board board;
    static uint8_t key[EDGE_KEY_BYTES];
    if (argc != 2) return 2;
    board.name = "freertos 1.0";
    board.points = points, board.point_states = point_states, board.point_count = POINTS;
    board.jobs = jobs, board.job_states = job_states, board.job_count = 1;
    board.controls = controls, board.control_count = 2;
    memset(key, 0x5F, sizeof key);
    edge_begin(&board);
    edge_require_key(key);

    sockaddr_in address = {};
    address.sin_family = AF_INET;
    address.sin_port = htons(uint16_t(atoi(argv[1])));
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    server = socket(AF_INET, SOCK_DGRAM, 0);
    if (bind(server, (sockaddr *)&address, sizeof address)) return perror("bind"), 1;
    puts("ready");
    fflush(stdout);

    TimerHandle_t report = xTimerCreate("report", 5 * configTICK_RATE_HZ, pdTRUE, nullptr, [](TimerHandle_t) {});
    xTimerStart(report, 0);
    edge_freertos_timer(report);
    control_task = start(control, "control", 4);
    pump_task = start(sleep_forever, "pump", 2);
    start(agent, "agent", 3);
    vTaskStartScheduler();
    return 1;
}
