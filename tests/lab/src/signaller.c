/* Sends signals to a node's own processes, for the lab. The kernel starts it in place of /init.
 *
 * A command is the number of a signal and the name of a process, such as "19 kodo-admin". Commands are
 * read from the console, and the first one may be in the arguments. Each waits for its process.
 * "8 network-lock" holds the kernel's RTNL lock for 8 seconds instead. */

#include <glob.h>
#include <linux/ethtool.h>
#include <linux/sockios.h>
#include <linux/userfaultfd.h>
#include <net/if.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

static int find(const char *wanted) {
    glob_t all;
    int pid = 0;
    if (glob("/proc/[0-9]*/stat", 0, NULL, &all) != 0)
        return 0;
    for (size_t at = 0; at < all.gl_pathc; at++) {
        char name[32], state;
        int found;
        FILE *file = fopen(all.gl_pathv[at], "r");
        if (file == NULL)
            continue;
        /* A child has its parent's name until it executes its program. */
        if (fscanf(file, "%d (%31[^)]) %c", &found, name, &state) == 3 && state != 'Z'
            && strcmp(name, wanted) == 0 && (pid == 0 || found < pid))
            pid = found;
        fclose(file);
    }
    globfree(&all);
    return pid;
}

static void deliver(int number, const char *name) {
    /* A killed process can be found until it has exited. */
    static int killed;
    int pid;
    while ((pid = find(name)) == 0 || pid == killed)
        usleep(20000);
    killed = number == SIGKILL ? pid : 0;
    dprintf(1, "\nsignal %d to %s\n", number, name);
    kill(pid, number);
}

/* The kernel copies an ethtool answer under the lock. This answer reaches into a page whose fault nobody resolves. */
static void hold_network_lock(int seconds) {
    enum { PAGE = 4096 };
    if (fork() != 0)
        return;
    char *pages = mmap(NULL, 2 * PAGE, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    int faults = syscall(SYS_userfaultfd, 0);
    struct uffdio_register missing = {.range = {(size_t)pages + PAGE, PAGE}, .mode = UFFDIO_REGISTER_MODE_MISSING};
    ioctl(faults, UFFDIO_API, &(struct uffdio_api){.api = UFFD_API});
    ioctl(faults, UFFDIO_REGISTER, &missing);
    __u32 *command = (__u32 *)(pages + PAGE) - 1;
    *command = ETHTOOL_GLINK;
    struct ifreq request = {.ifr_name = "lo", .ifr_data = (char *)command};
    dprintf(1, "\nholding the network lock\n");
    alarm(seconds);
    _exit(ioctl(socket(AF_INET, SOCK_DGRAM, 0), SIOCETHTOOL, &request));
}

int main(int count, char **arguments) {
    if (fork() != 0)
        return execl("/init", "/init", NULL);
    /* A process with a single task must not finish between two searches. */
    sched_setscheduler(0, SCHED_FIFO, &(struct sched_param){.sched_priority = 1});
    for (int at = 2; at < count; at++)
        if (strncmp(arguments[at], "kodo-", 5) == 0)
            deliver(atoi(arguments[at - 1]), arguments[at]);
    int number;
    char name[32];
    while (scanf("%d %31s", &number, name) == 2) {
        if (strcmp(name, "network-lock") == 0)
            hold_network_lock(number);
        else
            deliver(number, name);
    }
}
