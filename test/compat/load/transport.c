#include "transport.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>

#ifdef WITH_TLS
#include <openssl/err.h>
#include <openssl/ssl.h>

static SSL_CTX *new_context(const struct tls_files *files) {
  SSL_CTX *context = SSL_CTX_new(TLS_client_method());
  if (SSL_CTX_load_verify_locations(context, files->ca, NULL) != 1 ||
      SSL_CTX_use_certificate_chain_file(context, files->cert) != 1 ||
      SSL_CTX_use_PrivateKey_file(context, files->key, SSL_FILETYPE_PEM) != 1) {
    ERR_print_errors_fp(stderr);
    exit(2);
  }
  SSL_CTX_set_verify(context, SSL_VERIFY_PEER, NULL);
  SSL_CTX_set_alpn_protos(context, (const unsigned char *)"\2h2", 3);
  /* Only Go's first choice, so that all servers use the same cipher. */
  SSL_CTX_set_min_proto_version(context, TLS1_3_VERSION);
  SSL_CTX_set_ciphersuites(context, "TLS_AES_128_GCM_SHA256");
  /* The output buffer may grow and move before a write is retried. */
  SSL_CTX_set_mode(context, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
  SSL_CTX_set_read_ahead(context, 1);
  signal(SIGPIPE, SIG_IGN); /* OpenSSL writes without MSG_NOSIGNAL. */
  return context;
}

SSL *tls_connect(int fd, const struct tls_files *files) {
  static SSL_CTX *context; /* A process uses one set of files. */
  if (context == NULL) context = new_context(files);
  SSL *tls = SSL_new(context);
  SSL_set_fd(tls, fd);
  if (SSL_connect(tls) == 1) return tls;
  ERR_print_errors_fp(stderr);
  SSL_free(tls);
  errno = EPROTO;
  return NULL;
}

void tls_free(SSL *tls) { SSL_free(tls); }
bool tls_pending(SSL *tls) { return tls != NULL && SSL_has_pending(tls); }

static ssize_t socket_result(SSL *tls, int result) {
  if (result > 0) return result;
  int error = SSL_get_error(tls, result);
  ERR_clear_error();
  errno = error == SSL_ERROR_WANT_READ || error == SSL_ERROR_WANT_WRITE ? EAGAIN : EPROTO;
  return -1;
}
#else
#pragma GCC diagnostic ignored "-Wunused-parameter"
struct ssl_st *tls_connect(int fd, const struct tls_files *files) {
  fputs("this build has no TLS: compile with -DWITH_TLS -lssl -lcrypto\n", stderr);
  exit(2);
}

void tls_free(struct ssl_st *tls) {}
bool tls_pending(struct ssl_st *tls) { return false; }
#endif

ssize_t transport_recv(int fd, struct ssl_st *tls, void *p, size_t n) {
#ifdef WITH_TLS
  if (tls != NULL) return socket_result(tls, SSL_read(tls, p, (int)n));
#endif
  return recv(fd, p, n, 0);
}

ssize_t transport_send(int fd, struct ssl_st *tls, const void *p, size_t n) {
#ifdef WITH_TLS
  if (tls != NULL) return socket_result(tls, SSL_write(tls, p, (int)n));
#endif
  return send(fd, p, n, MSG_NOSIGNAL);
}
