/*
 * slow-fsync MILLISECONDS STALL_FILE PROGRAM [ARGUMENT...]
 *
 * Runs a program whose every fsync and fdatasync first waits for MILLISECONDS, and then for as long as STALL_FILE
 * exists. The calls are intercepted with seccomp_unotify(2), which needs Linux 5.5 and no privileges. LD_PRELOAD would
 * miss those of a Go program such as etcd, and strace cannot change its delay while it runs.
 */
#define _GNU_SOURCE
#include <err.h>
#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <pthread.h>
#include <signal.h>
#include <stddef.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

/* How many calls can wait at the same time. */
#define THREAD_COUNT 16
#define STALL_POLL_INTERVAL_US 10000

static int listener;
static useconds_t delay_us;
static const char *stall_file;

/* Returns the descriptor that reports the calls of this process and its descendants. */
static int intercept_syncs(void) {
  struct sock_filter rules[] = {
      BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
      BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fsync, 2, 0),
      BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fdatasync, 1, 0),
      BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
      BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF),
  };
  struct sock_fprog filter = {.len = sizeof rules / sizeof *rules, .filter = rules};
  if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0) err(1, "prctl");
  int descriptor = syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_NEW_LISTENER, &filter);
  if (descriptor < 0) err(1, "seccomp");
  return descriptor;
}

static void *delay_syncs(void *unused) {
  for (;;) {
    struct seccomp_notif call = {0};
    if (ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &call) != 0) {
      if (errno == EINTR || errno == ENOENT) continue;
      err(1, "cannot receive a call");
    }
    usleep(delay_us);
    while (access(stall_file, F_OK) == 0) usleep(STALL_POLL_INTERVAL_US);
    struct seccomp_notif_resp reply = {.id = call.id, .flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE};
    /* ENOENT: the caller was killed or interrupted meanwhile. */
    if (ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &reply) != 0 && errno != ENOENT) err(1, "cannot resume a call");
  }
  return unused;
}

int main(int argc, char **argv) {
  if (argc < 4) errx(2, "usage: slow-fsync MILLISECONDS STALL_FILE PROGRAM [ARGUMENT...]");
  delay_us = atoi(argv[1]) * 1000;
  stall_file = argv[2];
  listener = intercept_syncs();

  /* The program keeps this process id, so that signals reach it. The child delays its calls, and ends with it. */
  pid_t program = getpid();
  pid_t child = fork();
  if (child < 0) err(1, "fork");
  if (child > 0) {
    execvp(argv[3], argv + 3);
    err(1, "%s", argv[3]);
  }
  prctl(PR_SET_PDEATHSIG, SIGKILL);
  if (getppid() != program) return 0;
  for (int count = 1; count < THREAD_COUNT; count++) {
    pthread_t thread;
    if (pthread_create(&thread, NULL, delay_syncs, NULL) != 0) errx(1, "cannot start a thread");
  }
  delay_syncs(NULL);
}
