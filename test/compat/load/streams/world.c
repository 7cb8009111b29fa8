#include "world.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/timerfd.h>
#include <time.h>
#include <unistd.h>

#include "../cpu.h"

enum { EVENTS = 256, POLL_MS = 20, FOREVER = 1 << 30 };
/* What epoll says of what is no connection. */
enum { TIMER = 1 << 24, STDIN };

int64_t clock_ns(void) {
  struct timespec t;
  clock_gettime(CLOCK_MONOTONIC, &t);
  return t.tv_sec * 1000000000ll + t.tv_nsec;
}

static void die(const char *what) {
  fprintf(stderr, "skein-streams: %s\n", what);
  exit(1);
}

static const struct mode *current; /* one per process */

static void on_done(void *ctx, struct conn *c, struct call *call, int status) {
  struct world *w = ctx;
  (void)c;
  if (w->conns == NULL) return; /* we are closing */
  if (call->goes_on) die("a call ended before its time");
  if (status != STATUS_OK) w->failed++;
  current->answered(w, call);
}

static void on_message(void *ctx, struct call *call, const uint8_t *p, size_t n) {
  current->told(ctx, call, p, n);
}

static void add(struct world *w, int fd, uint32_t number, int op, uint32_t events) {
  struct epoll_event e = {.events = events, .data.u32 = number};
  epoll_ctl(w->epoll, op, fd, &e);
}

void world_open(struct world *w, const struct options *o, const struct mode *mode) {
  memset(w, 0, sizeof *w);
  current = mode;
  w->o = o;
  w->epoll = epoll_create1(EPOLL_CLOEXEC);
  w->timer = timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC | TFD_NONBLOCK);
  add(w, w->timer, TIMER, EPOLL_CTL_ADD, EPOLLIN);
  w->h2 = (struct h2_options){.stream_window = 1 << 20, .conn_window = 1 << 24, .done = on_done,
                              .message = on_message, .ctx = w, .tls = o->tls};
  w->nconns = o->conns + 1;
  w->conns = calloc((size_t)w->nconns, sizeof *w->conns);
  for (int i = 0; i < w->nconns; i++) {
    if (!h2_open(&w->conns[i], &o->to, i == 0 ? SINGLES_MAX : 1, &w->h2)) die("cannot connect");
    w->conns[i].index = i;
    add(w, w->conns[i].fd, (uint32_t)i, EPOLL_CTL_ADD, EPOLLIN);
  }
  w->now = clock_ns();
}

void world_close(struct world *w) {
  struct conn *conns = w->conns;
  w->conns = NULL;
  for (int i = 0; i < w->nconns; i++) {
    h2_close(&conns[i]);
    free(conns[i].calls);
  }
  free(conns);
  close(w->epoll);
  close(w->timer);
}

static void flush(struct world *w, struct conn *c) {
  bool wanted = c->want_write;
  h2_flush(c);
  if (c->closed) die("a connection was closed");
  if (c->want_write != wanted)
    add(w, c->fd, (uint32_t)c->index, EPOLL_CTL_MOD, EPOLLIN | (c->want_write ? EPOLLOUT : 0));
}

/* One event-loop iteration; false when stdin has ended. */
static bool poll_once(struct world *w) {
  struct epoll_event events[EVENTS];
  int n = epoll_wait(w->epoll, events, EVENTS, POLL_MS);
  bool goes_on = true;
  uint64_t ticks;
  char byte;
  for (int i = 0; i < n; i++) {
    uint32_t number = events[i].data.u32;
    w->now = clock_ns();
    if (number == STDIN) goes_on = read(0, &byte, 1) > 0;
    else if (number == TIMER) (void)!read(w->timer, &ticks, 8);
    else {
      struct conn *c = &w->conns[number];
      if (events[i].events & (EPOLLIN | EPOLLHUP | EPOLLERR)) h2_readable(c);
      flush(w, c);
    }
  }
  w->now = clock_ns();
  return goes_on;
}

bool serve_until(struct world *w, bool (*over)(struct world *w), double seconds_max) {
  int64_t deadline = clock_ns() + (int64_t)(seconds_max * 1e9);
  while (!over(w)) {
    for (int i = 0; i < w->nconns; i++)
      if (w->conns[i].out_len > 0 && !w->conns[i].want_write) flush(w, &w->conns[i]);
    poll_once(w);
    if (w->now > deadline) return false;
  }
  return true;
}

void wake_at(struct world *w, int64_t at_ns) {
  struct itimerspec at = {.it_value = {at_ns / 1000000000, at_ns % 1000000000}};
  timerfd_settime(w->timer, TFD_TIMER_ABSTIME, &at, NULL);
}

bool ask(struct world *w, const char *path, int path_id, uint64_t number, const uint8_t *body,
         size_t n) {
  struct call *call = h2_slot(&w->conns[0]);
  if (call == NULL) return false;
  reply_reset(&call->reply, false, false);
  call->seq = number;
  call->start_ns = w->now;
  h2_start(&w->conns[0], call, path, path_id, 30000000 + number % 997, body, n);
  return true;
}

struct call *open_call(struct world *w, int i, const char *path, int path_id) {
  struct conn *c = &w->conns[i + 1];
  h2_open_call(c, &c->calls[0], path, path_id);
  c->calls[0].seq = (uint64_t)i;
  return &c->calls[0];
}

void say(struct world *w, int i, const uint8_t *body, size_t n) {
  struct conn *c = &w->conns[i + 1];
  h2_send(c, &c->calls[0], body, n);
}

void mark(const struct world *w, struct window *window, int sign) {
  window->cpu_seconds += sign * cpu_seconds(w->o->pid);
  window->seconds += sign * (double)clock_ns() / 1e9;
}

void hold(struct world *w, uint64_t count) {
  printf("{\"ready\":%" PRIu64 "}\n", count);
  fflush(stdout);
  add(w, 0, STDIN, EPOLL_CTL_ADD, EPOLLIN);
  while (poll_once(w)) {}
}

void print_result(const struct world *w, const struct window *window, uint64_t ops,
                  bool verified) {
  const struct hist *h = &w->hist;
  double n = ops == 0 ? 1 : (double)ops;
  printf("{\"ops\":%" PRIu64 ",\"seconds\":%.4f,\"throughput\":%.1f,\"cpu_us_per_op\":%.4f,"
         "\"cpu_seconds\":%.2f,",
         ops, window->seconds, n / window->seconds, window->cpu_seconds * 1e6 / n,
         window->cpu_seconds);
  printf("\"p50_us\":%.1f,\"p99_us\":%.1f,\"max_us\":%.1f,\"verified\":%s}\n",
         hist_at(h, 0.5) / 1e3, hist_at(h, 0.99) / 1e3, h->max / 1e3,
         verified && w->failed == 0 ? "true" : "false");
}
