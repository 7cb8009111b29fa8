/* Bytes over a connected socket: cleartext, or mutual TLS in a build with -DWITH_TLS (OpenSSL).
 * In each function, `tls` is NULL for cleartext. */
#ifndef SKEIN_LOAD_TRANSPORT_H
#define SKEIN_LOAD_TRANSPORT_H
#include <stdbool.h>
#include <sys/types.h>

struct ssl_st;
struct tls_files {
  const char *ca, *cert, *key; /* PEM */
};

/* Does the handshake on a blocking socket. Returns NULL when it fails. */
struct ssl_st *tls_connect(int fd, const struct tls_files *files);
void tls_free(struct ssl_st *tls);
/* True when bytes were read ahead. epoll does not report these. */
bool tls_pending(struct ssl_st *tls);
/* Results and errno are those of recv and send. */
ssize_t transport_recv(int fd, struct ssl_st *tls, void *p, size_t n);
ssize_t transport_send(int fd, struct ssl_st *tls, const void *p, size_t n);
#endif
