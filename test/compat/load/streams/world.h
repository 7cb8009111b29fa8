/* What the modes of skein-streams share: one connection for single requests, others that carry one
 * call of many messages each, and the loop that serves them. */
#ifndef SKEIN_STREAMS_WORLD_H
#define SKEIN_STREAMS_WORLD_H
#include "../h2.h"
#include "../hist.h"

enum { PATH_PUT, PATH_WATCH, PATH_GRANT, PATH_KEEP_ALIVE };
enum { REQUEST_MAX = 4096, SINGLES_MAX = 256 };

struct options {
  struct sockaddr_in to;
  int pid;           /* server process whose CPU time is counted */
  int conns;         /* calls of many messages, a connection each */
  uint32_t count;    /* watchers or leases in all */
  uint32_t keys;     /* watcher i watches key i % keys; 0: all of them everything */
  uint32_t value;    /* bytes of a put's value */
  uint32_t inflight; /* renewals in flight on each call */
  double rate;       /* puts a second; 0: the next when all have been told of the last */
  double seconds, warmup;
  uint64_t from, until; /* catch-up: revisions */
  uint32_t ttl;
  struct tls_files tls;
};

struct world {
  const struct options *o;
  int epoll, timer;
  struct conn *conns; /* the first is for single requests */
  int nconns;
  struct h2_options h2;
  int64_t now;
  struct hist hist;
  uint64_t failed; /* answers other than they should be */
  void *mode;      /* of the mode that runs */
};

/* What a mode is told of. */
struct mode {
  void (*answered)(struct world *w, struct call *call);
  void (*told)(struct world *w, struct call *call, const uint8_t *p, size_t n);
};

/* Processor and other time between two marks. */
struct window {
  double seconds, cpu_seconds;
};

int64_t clock_ns(void);
/* Opens all connections; exits when the server is not there. */
void world_open(struct world *w, const struct options *o, const struct mode *mode);
void world_close(struct world *w);
/* Serves connections until `over` says so; false: it did not within so many seconds. `over` is
 * asked after each event-loop iteration and may start requests. */
bool serve_until(struct world *w, bool (*over)(struct world *w), double seconds_max);
/* Has the loop wake at a time of clock_ns. */
void wake_at(struct world *w, int64_t at_ns);
/* Begins a single request; false when too many are in flight. `body` as h2_start has it. */
bool ask(struct world *w, const char *path, int path_id, uint64_t number, const uint8_t *body,
         size_t n);
/* Opens the call of connection `i`, from 0 on. */
struct call *open_call(struct world *w, int i, const char *path, int path_id);
void say(struct world *w, int i, const uint8_t *body, size_t n);
/* Starts the clocks with sign −1, stops them with 1. */
void mark(const struct world *w, struct window *window, int sign);
/* Prints that all is set up, and serves connections until stdin ends. */
void hold(struct world *w, uint64_t count);
/* Prints the result, one line of JSON. `ops` were done in `window`. */
void print_result(const struct world *w, const struct window *window, uint64_t ops, bool verified);

void run_watch(const struct options *o);
void run_catch_up(const struct options *o);
void run_idle_watchers(const struct options *o);
void run_keep_alive(const struct options *o);
void run_expiry(const struct options *o);
void run_idle_leases(const struct options *o);
#endif
