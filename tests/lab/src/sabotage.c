/* Preloaded into a real server, so that a scenario can break it from outside.
 *
 * A connection from an address that ends in .66 stops all processes of the service by a signal. After
 * one from .67, each thread that accepts a connection spins for ever. */
#define _GNU_SOURCE
#include <netinet/in.h>
#include <signal.h>
#include <stddef.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

/* Shared with all processes that this one forks. */
static volatile int *spins;

__attribute__((constructor)) static void share(void) {
    spins = mmap(NULL, sizeof *spins, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
}

static int last_byte_of_peer(int connection) {
    struct sockaddr_in6 peer = {0};
    socklen_t length = sizeof peer;
    if (getpeername(connection, (struct sockaddr *)&peer, &length) != 0)
        return 0;
    /* An IPv4 address lies where IPv6 has its flow label. */
    return peer.sin6_family == AF_INET ? (int)(ntohl(peer.sin6_flowinfo) & 0xff)
                                       : peer.sin6_addr.s6_addr[15];
}

int accept4(int listener, struct sockaddr *address, socklen_t *length, int flags) {
    int connection = (int)syscall(SYS_accept4, listener, address, length, flags);
    if (connection < 0)
        return connection;
    int peer = last_byte_of_peer(connection);
    if (peer == 66) {
        kill(-1, SIGSTOP);
        kill(getpid(), SIGSTOP);
    }
    if (peer == 67 || *spins) {
        /* HAProxy's own watchdog would end it. */
        sigset_t all;
        sigfillset(&all);
        sigprocmask(SIG_BLOCK, &all, NULL);
        for (*spins = 1;;) {
        }
    }
    return connection;
}
