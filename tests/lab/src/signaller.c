/* Sends signals to a node's own processes, for the lab. The kernel starts it in place of /init.
 *
 * A command is the number of a signal and the name of a process, such as "19 kodo-admin". Commands are
 * read from the console, and the first one may be in the arguments. Each waits for its process. */

#include <glob.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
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
    while (scanf("%d %31s", &number, name) == 2)
        deliver(number, name);
}
