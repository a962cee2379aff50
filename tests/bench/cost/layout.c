/* Sends a guest's memory layout to each client of TCP port 999: the name and the mappings of each process,
 * and the kernel's symbols. The kernel starts it as PID 1, which then becomes the program in $next. */

#include <fcntl.h>
#include <glob.h>
#include <netinet/in.h>
#include <stdlib.h>
#include <unistd.h>

static void copy(const char *path, int client) {
    static char bytes[1 << 16];
    int file = open(path, O_RDONLY);
    for (ssize_t length; (length = read(file, bytes, sizeof bytes)) > 0;)
        send(client, bytes, length, MSG_NOSIGNAL | MSG_MORE);
    close(file);
}

int main(void) {
    const char *next = getenv("next");
    if (fork() != 0)
        return next == NULL ? 1 : execl(next, next, NULL);
    int listener = socket(AF_INET, SOCK_STREAM, 0);
    struct sockaddr_in any = {.sin_family = AF_INET, .sin_port = htons(999)};
    if (bind(listener, (struct sockaddr *)&any, sizeof any) != 0 || listen(listener, 1) != 0)
        return 1;
    for (int client; (client = accept(listener, NULL, NULL)) >= 0; close(client)) {
        glob_t files;
        /* `comm` and `maps`, in this order for each process. */
        glob("/proc/[0-9]*/[cm][oa][mp][ms]", 0, NULL, &files);
        for (size_t at = 0; at < files.gl_pathc; at++)
            copy(files.gl_pathv[at], client);
        globfree(&files);
        copy("/proc/kallsyms", client);
    }
}
