/* A QEMU plugin that counts the instructions of a guest, for each of up to four processors.
 *
 * It appends a record for each block that QEMU translates to the file DIRECTORY/PID, which the bench
 * reads while the guest runs. Compile it with -DAPI=N: 1 up to QEMU 8.2, and 2 from 9.0 on.
 * Reference: docs/devel/tcg-plugins.rst of QEMU, whose header distributions do not package. */

#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

struct record {
    uint64_t address, instructions, runs[4];
};

/* Several times the blocks of a boot. */
enum { RECORDS = 1 << 22 };

extern uint64_t qemu_plugin_tb_vaddr(void *block);
extern size_t qemu_plugin_tb_n_insns(void *block);
extern void qemu_plugin_register_vcpu_tb_trans_cb(uint64_t plugin, void (*)(uint64_t, void *));
extern void qemu_plugin_register_vcpu_tb_exec_cb(void *block, void (*)(unsigned, void *), int flags, void *);

int qemu_plugin_version = API;
static struct record *next, *end;

static void on_run(unsigned processor, void *record) {
    ((struct record *)record)->runs[processor % 4]++;
}

static void on_translation(uint64_t plugin, void *block) {
    (void)plugin;
    /* Each processor translates in a thread of its own. */
    struct record *record = __atomic_fetch_add(&next, sizeof *next, __ATOMIC_RELAXED);
    if (record >= end) {
        fputs("the instruction counter is full\n", stderr);
        abort();
    }
    *record = (struct record){qemu_plugin_tb_vaddr(block), qemu_plugin_tb_n_insns(block), {0}};
    qemu_plugin_register_vcpu_tb_exec_cb(block, on_run, 0, record);
}

int qemu_plugin_install(uint64_t plugin, const void *about, int count, char **options) {
    (void)about;
    char path[4096];
    const size_t bytes = RECORDS * sizeof *next;
    snprintf(path, sizeof path, "%s/%d", count == 1 ? strchr(options[0], '=') + 1 : ".", getpid());
    FILE *file = fopen(path, "w+");
    if (file == NULL || ftruncate(fileno(file), bytes) != 0)
        return -1;
    next = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_SHARED, fileno(file), 0);
    end = next + RECORDS;
    qemu_plugin_register_vcpu_tb_trans_cb(plugin, on_translation);
    return next == MAP_FAILED ? -1 : 0;
}
