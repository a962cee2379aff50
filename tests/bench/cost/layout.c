/* Serves the bench in a guest, on TCP port 999. The kernel starts it as PID 1, which then becomes the program in $next.
 *
 * A client sends two bytes. "L" gets the memory layout: the name and the mappings of each process, and the kernel's
 * symbols. "M" gets /proc/meminfo. "F" and the id of IPVS's sync daemon fills IPVS's table, and gets the list of its servers. */

#define _GNU_SOURCE
#include <arpa/inet.h>
#include <fcntl.h>
#include <glob.h>
#include <net/if.h>
#include <sched.h>
#include <stdint.h>
#include <stdlib.h>
#include <unistd.h>

enum { ENTRIES = 500000, IN_A_MESSAGE = 40 };

/* A message of the sync daemon, version 1: net/netfilter/ipvs/ip_vs_sync.c. */
struct entry {
    uint8_t type, protocol;
    uint16_t size;
    uint32_t flags;
    uint16_t state, client_port, port, server_port;
    uint32_t mark, timeout, client, vip, server;
};
struct message {
    uint8_t reserved, id;
    uint16_t size;
    uint8_t count, version;
    uint16_t spare;
    struct entry entries[IN_A_MESSAGE];
};

static void copy(const char *path, int client) {
    static char bytes[1 << 16];
    int file = open(path, O_RDONLY);
    for (ssize_t length; (length = read(file, bytes, sizeof bytes)) > 0;)
        send(client, bytes, length, MSG_NOSIGNAL | MSG_MORE);
    close(file);
}

static void send_layout(int client) {
    glob_t files;
    /* `comm` and `maps`, in this order for each process. */
    glob("/proc/[0-9]*/[cm][oa][mp][ms]", 0, NULL, &files);
    for (size_t at = 0; at < files.gl_pathc; at++)
        copy(files.gl_pathv[at], client);
    globfree(&files);
    /* A node hides the kernel's addresses even from root. */
    int hidden = open("/proc/sys/kernel/kptr_restrict", O_WRONLY);
    if (write(hidden, "1", 1) == 1)
        copy("/proc/kallsyms", client);
    close(hidden);
}

/* Gives this machine's receiving daemon closed connections, as a busy balancer has them. None leaves the machine. */
static void fill_table(uint8_t id) {
    enum { DIRECT_AND_INACTIVE = 0x103, TIME_WAIT = 5, SECONDS = 900 };
    int sender = socket(AF_INET, SOCK_DGRAM, 0), no_hops = 0;
    struct ip_mreqn crossover = {.imr_ifindex = (int)if_nametoindex("eth1")};
    setsockopt(sender, IPPROTO_IP, IP_MULTICAST_IF, &crossover, sizeof crossover);
    setsockopt(sender, IPPROTO_IP, IP_MULTICAST_TTL, &no_hops, sizeof no_hops);
    struct sockaddr_in group = {AF_INET, htons(8848), {inet_addr("224.0.0.81")}, {0}};
    struct message message = {.id = id, .size = htons(sizeof message), .count = IN_A_MESSAGE, .version = 1};
    for (uint32_t number = 0; number < ENTRIES; number++) {
        message.entries[number % IN_A_MESSAGE] = (struct entry){
            0, IPPROTO_TCP, htons(sizeof(struct entry)), htonl(DIRECT_AND_INACTIVE), htons(TIME_WAIT),
            htons(1024 + number % 50000), htons(8000), htons(8000), 0, htonl(SECONDS),
            htonl(0xac100000 + number / 50), inet_addr("192.168.0.33"), inet_addr("192.168.0.21")};
        if ((number + 1) % IN_A_MESSAGE == 0) {
            sendto(sender, &message, sizeof message, 0, (struct sockaddr *)&group, sizeof group);
            sched_yield();
        }
    }
    close(sender);
}

int main(void) {
    const char *next = getenv("next");
    if (fork() != 0)
        return next == NULL ? 1 : execl(next, next, NULL);
    /* The daemon must work off each message before the next one comes. */
    sched_setscheduler(0, SCHED_IDLE, &(struct sched_param){0});
    int listener = socket(AF_INET, SOCK_STREAM, 0);
    struct sockaddr_in any = {.sin_family = AF_INET, .sin_port = htons(999)};
    if (bind(listener, (struct sockaddr *)&any, sizeof any) != 0 || listen(listener, 1) != 0)
        return 1;
    for (int client; (client = accept(listener, NULL, NULL)) >= 0; close(client)) {
        uint8_t request[2] = {0};
        recv(client, request, sizeof request, MSG_WAITALL);
        if (request[0] == 'F') {
            fill_table(request[1]);
            copy("/proc/net/ip_vs", client);
        } else if (request[0] == 'M') {
            copy("/proc/meminfo", client);
        } else {
            send_layout(client);
        }
    }
}
