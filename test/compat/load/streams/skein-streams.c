/* skein-streams: watchers and keep-alives by the thousand, for measuring servers that speak etcd's
 * API. One thread, epoll, no dependencies. Prints one JSON line. See usage() below. */
#include <arpa/inet.h>
#include <stdio.h>
#include <stdlib.h>

#include "world.h"

static const struct {
  const char *name;
  void (*run)(const struct options *o);
} MODES[] = {{"watch", run_watch},           {"catch-up", run_catch_up},
             {"idle-watchers", run_idle_watchers}, {"keep-alive", run_keep_alive},
             {"expiry", run_expiry},         {"idle-leases", run_idle_leases}};
enum { MODE_COUNT = sizeof MODES / sizeof *MODES };

static void usage(void) {
  fputs("skein-streams --addr 127.0.0.1:2379 --mode M [options]\n"
        "  watch          puts, and the time until each watcher is told\n"
        "  catch-up       --from R to --until R, by watchers of everything\n"
        "  keep-alive     renewals of leases in a closed loop\n"
        "  expiry         time until the keys of all leases are gone, once those are over\n"
        "  idle-watchers, idle-leases   prints that they are there, stays until stdin ends\n"
        "  --conns N      calls of many messages, a connection each (1)\n"
        "  --count N      watchers or leases in all (1)\n"
        "  --keys K       watcher i watches key i mod K; 0: everything (1)\n"
        "  --rate R       puts a second; 0: the next when all were told of the last (0)\n"
        "  --cacert F --cert F --key F  mutual TLS (needs a build with -DWITH_TLS)\n"
        "  --seconds S --warmup S --value BYTES --inflight N --ttl S --pid P\n",
        stderr);
  exit(2);
}

int main(int argc, char **argv) {
  struct options o = {.conns = 1, .count = 1, .keys = 1, .value = 64, .inflight = 1, .ttl = 60,
                      .seconds = 3, .warmup = 1};
  char host[64] = "127.0.0.1";
  int port = 2379, mode = MODE_COUNT;
  for (int i = 1; i < argc; i += 2) {
    const char *k = argv[i], *v = i + 1 < argc ? argv[i + 1] : NULL;
    if (v == NULL || strncmp(k, "--", 2) != 0) usage();
    k += 2;
    uint64_t n = strtoull(v, NULL, 10);
    if (strcmp(k, "addr") == 0 && sscanf(v, "%63[^:]:%d", host, &port) == 2) continue;
    if (strcmp(k, "mode") == 0)
      for (mode = 0; mode < MODE_COUNT && strcmp(v, MODES[mode].name) != 0;) mode++;
    else if (strcmp(k, "pid") == 0) o.pid = (int)n;
    else if (strcmp(k, "conns") == 0) o.conns = (int)n;
    else if (strcmp(k, "count") == 0) o.count = (uint32_t)n;
    else if (strcmp(k, "keys") == 0) o.keys = (uint32_t)n;
    else if (strcmp(k, "value") == 0) o.value = (uint32_t)n;
    else if (strcmp(k, "inflight") == 0) o.inflight = (uint32_t)n;
    else if (strcmp(k, "ttl") == 0) o.ttl = (uint32_t)n;
    else if (strcmp(k, "from") == 0) o.from = n;
    else if (strcmp(k, "until") == 0) o.until = n;
    else if (strcmp(k, "rate") == 0) o.rate = strtod(v, NULL);
    else if (strcmp(k, "seconds") == 0) o.seconds = strtod(v, NULL);
    else if (strcmp(k, "warmup") == 0) o.warmup = strtod(v, NULL);
    else if (strcmp(k, "cacert") == 0) o.tls.ca = v;
    else if (strcmp(k, "cert") == 0) o.tls.cert = v;
    else if (strcmp(k, "key") == 0) o.tls.key = v;
    else usage();
  }
  if (mode == MODE_COUNT || o.value < 8 || o.value > REQUEST_MAX / 2) usage();
  o.to = (struct sockaddr_in){.sin_family = AF_INET, .sin_port = htons((uint16_t)port)};
  if (inet_pton(AF_INET, host, &o.to.sin_addr) != 1) usage();
  MODES[mode].run(&o);
  return 0;
}
