/* The agent's UDP server for FreeRTOS. It uses BSD sockets: those of lwIP with EDGE_FREERTOS_LWIP, otherwise the system's. */
#define _DEFAULT_SOURCE
#include "../../agent.h"
#include "port.h"

#include "FreeRTOS.h"
#include "task.h"

#ifdef EDGE_FREERTOS_LWIP
#include "lwip/def.h"
#include "lwip/sockets.h"
#define NET(function) lwip_##function /* lwIP has the plain names only with LWIP_COMPAT_SOCKETS */
#else
#include <arpa/inet.h>
#include <sys/socket.h>
#include <unistd.h>
#define NET(function) function
#endif

static void answer_waiting_request(int server) {
    static uint8_t request[EDGE_MESSAGE_BYTES], response[EDGE_MESSAGE_BYTES];
    struct sockaddr_in client;
    socklen_t client_size = sizeof client;
    ssize_t size = NET(recvfrom)(server, request, sizeof request, MSG_DONTWAIT, (struct sockaddr *)&client, &client_size);
    size_t response_size = size > 0 ? edge_answer(request, (size_t)size, response, sizeof response) : 0;
    /* If the response is lost here or on the network, the client repeats its request. */
    if (response_size) (void)NET(sendto)(server, response, response_size, MSG_DONTWAIT, (struct sockaddr *)&client, client_size);
}

void edge_freertos_serve(uint32_t address, uint16_t port) {
    struct sockaddr_in local = {.sin_family = AF_INET, .sin_port = NET(htons)(port), .sin_addr.s_addr = NET(htonl)(address)};
    int server = NET(socket)(AF_INET, SOCK_DGRAM, 0);
    if (server < 0) return;
    if (NET(bind)(server, (struct sockaddr *)&local, sizeof local)) {
        NET(close)(server);
        return;
    }
    /* The task sleeps after each request, so a flood of them cannot starve tasks of lower priority. It never waits for the
     * network, so leases end on time without it. */
    for (;; vTaskDelay(1)) {
        answer_waiting_request(server);
        edge_tick();
    }
}
