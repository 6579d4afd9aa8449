// A client that resolves names with getaddrinfo() and never retries. See libc-client.ts.
//
//   client COUNT INTERVAL_MS TARGET...
//
// Each round tries every target in its own process, so a slow attempt doesn't delay the next. SIGTERM ends the
// rounds early. Each attempt prints one line: "ok" or "failed", its duration in ms, the target, and a detail.
#include <errno.h>
#include <netdb.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

enum { timeout_seconds = 10 };

static volatile sig_atomic_t is_stopping;
static const char *target;
static long started_ms;

static long now_ms(void) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

// Uses a single write, so that the lines of concurrent attempts don't mix.
static void finish(const char *outcome, const char *detail) {
  char line[1024];
  int length = snprintf(line, sizeof line, "%s %ld %.500s %.200s\n", outcome, now_ms() - started_ms, target, detail);
  _exit(write(STDOUT_FILENO, line, length) != length);
}

static void on_timeout(int number) { finish("failed", "timed out"); }
static void on_stop(int number) { is_stopping = 1; }

static struct addrinfo *resolve(const char *name, const char *port) {
  struct addrinfo hints = {.ai_socktype = SOCK_STREAM}, *found;
  int error = getaddrinfo(name, port, &hints, &found);
  if (error == EAI_AGAIN) finish("failed", "EAI_AGAIN");
  if (error == EAI_NONAME) finish("failed", "EAI_NONAME");
  if (error != 0) finish("failed", gai_strerror(error));
  return found;
}

static void finish_with_address(const struct addrinfo *found) {
  char address[64] = "";
  getnameinfo(found->ai_addr, found->ai_addrlen, address, sizeof address, NULL, 0, NI_NUMERICHOST);
  finish("ok", address);
}

// Tries only the first address, because a second one would be a retry.
static int connect_to(const struct addrinfo *found) {
  int fd = socket(found->ai_family, SOCK_STREAM, 0);
  if (fd < 0 || connect(fd, found->ai_addr, found->ai_addrlen) != 0) finish("failed", strerror(errno));
  return fd;
}

// Succeeds on status 200, with the first line of the body as the detail.
static void get(int fd, const char *name, const char *path) {
  static char response[65536];
  size_t length = 0;
  ssize_t received;
  if (dprintf(fd, "GET %s HTTP/1.0\r\nHost: %s\r\n\r\n", path, name) < 0) finish("failed", strerror(errno));
  while ((received = read(fd, response + length, sizeof response - 1 - length)) > 0) length += received;
  if (received < 0) finish("failed", strerror(errno));
  int status = 0;
  char *body = strstr(response, "\r\n\r\n");
  if (body == NULL || sscanf(response, "HTTP/%*s %d", &status) != 1) finish("failed", "incomplete response");
  char *detail = status == 200 ? body + 4 : response;
  detail[strcspn(detail, "\r\n")] = '\0';
  finish(status == 200 ? "ok" : "failed", detail);
}

static void attempt(void) {
  char scheme[8], name[256], port[8] = "80", path[256] = "/";
  int name_end = 0;
  started_ms = now_ms();
  signal(SIGTERM, SIG_IGN);
  signal(SIGALRM, on_timeout);
  alarm(timeout_seconds);
  if (sscanf(target, "%7[a-z]://%255[^:/]%n", scheme, name, &name_end) != 2)
    finish_with_address(resolve(target, NULL));
  if (sscanf(target + name_end, ":%7[0-9]%255s", port, path) < 1) sscanf(target + name_end, "%255s", path);
  struct addrinfo *found = resolve(name, port);
  int fd = connect_to(found);
  if (strcmp(scheme, "http") == 0) get(fd, name, path);
  finish_with_address(found);
}

int main(int argc, char **argv) {
  if (argc < 4) {
    fputs("usage: client COUNT INTERVAL_MS TARGET...\n", stderr);
    return 2;
  }
  signal(SIGPIPE, SIG_IGN);
  signal(SIGTERM, on_stop);
  for (long left = atol(argv[1]); left > 0 && !is_stopping; left--) {
    for (int i = 3; i < argc; i++) {
      target = argv[i];
      pid_t child = fork();
      if (child == 0) attempt();
      if (child < 0) printf("failed 0 %s cannot fork\n", target), fflush(stdout);
    }
    usleep(atol(argv[2]) * 1000);
    while (waitpid(-1, NULL, WNOHANG) > 0) continue;
  }
  while (wait(NULL) > 0 || errno == EINTR) continue;
  return 0;
}
