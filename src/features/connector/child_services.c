/* SPDX-License-Identifier: Apache-2.0 */
/* The functions of driver.h that drivers call. */
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdio.h>
#include <unistd.h>

#include "child.h"

enum { TEXT_BYTES_MAX = 16 * 1024, HOST_BYTES_MAX = 253 };

/* ---- reporting ---- */

bool driver_fail(struct driver *d, const char *format, ...)
{
	struct driver_child *c = driver_child_of(d);
	va_list args;
	va_start(args, format);
	child_lock(&c->mutex);
	if (c->failure.n == 0) buf_vprintf(&c->failure, format, args);
	c->failure.n = size_min(c->failure.n, TEXT_BYTES_MAX);
	child_unlock(&c->mutex);
	va_end(args);
	return false;
}

static void driver_send_text(
	struct driver *d, uint8_t type, struct buf *body /* taken */, const char *format, va_list args)
{
	buf_vprintf(body, format, args);
	worker_child_write(driver_child_of(d)->worker, type, slice_first(buf_slice(body), TEXT_BYTES_MAX));
	buf_deinit(body);
}

void driver_log(struct driver *d, const char *format, ...)
{
	va_list args;
	va_start(args, format);
	driver_send_text(d, CONNECTOR_LOG, &(struct buf) { 0 }, format, args);
	va_end(args);
}

void driver_note_trouble(struct driver *d, enum flow_trouble trouble)
{
	struct driver_child *c = driver_child_of(d);
	child_lock(&c->mutex);
	if (c->failure.n == 0) c->trouble = trouble;
	child_unlock(&c->mutex);
}

void driver_forget_failure(struct driver *d)
{
	struct driver_child *c = driver_child_of(d);
	child_lock(&c->mutex);
	buf_clear(&c->failure);
	c->trouble = FLOW_TROUBLE_STEP;
	child_unlock(&c->mutex);
}

void driver_warn(struct driver *d, const char *format, ...)
{
	va_list args;
	va_start(args, format);
	driver_send_text(d, CONNECTOR_WARNING, &(struct buf) { 0 }, format, args);
	va_end(args);
}

void driver_add_sample(struct driver *d, struct slice payload)
{
	if (payload.n <= d->msg_bytes_max) worker_child_write(driver_child_of(d)->worker, CONNECTOR_SAMPLE, payload);
}

void driver_reject(struct driver *d, size_t index, const char *format, ...)
{
	struct buf body = { 0 };
	va_list args;
	buf_append_le32(&body, (uint32_t)index);
	va_start(args, format);
	driver_send_text(d, CONNECTOR_REJECTED, &body, format, args);
	va_end(args);
}

void driver_done_until(struct driver *d, size_t count)
{
	uint8_t body[sizeof(uint32_t)];
	le32_put(body, (uint32_t)count);
	worker_child_write(driver_child_of(d)->worker, CONNECTOR_DONE_UNTIL, slice_of(body, sizeof body));
}

bool driver_stall(struct driver *d, const char *format, ...)
{
	struct buf *reason = &driver_child_of(d)->stall;
	va_list args;
	buf_clear(reason);
	va_start(args, format);
	buf_vprintf(reason, format, args);
	va_end(args);
	ASSERT(reason->n > 0);
	reason->n = size_min(reason->n, TEXT_BYTES_MAX);
	return true;
}

void driver_missed(struct driver *d, uint64_t count, const char *format, ...)
{
	struct buf body = { 0 };
	va_list args;
	buf_append_le64(&body, count);
	va_start(args, format);
	driver_send_text(d, CONNECTOR_MISSED, &body, format, args);
	va_end(args);
}

void driver_set_lag(struct driver *d, struct source_lag lag)
{
	const int64_t metrics[] = { lag.msgs, lag.bytes, lag.held_bytes };
	uint8_t body[sizeof metrics];
	for (size_t i = 0; i < COUNT_OF(metrics); i++) le64_put(body + i * sizeof *metrics, (uint64_t)metrics[i]);
	worker_child_write(driver_child_of(d)->worker, CONNECTOR_LAG, slice_of(body, sizeof body));
}

/* ---- reading ---- */

bool driver_emit(struct driver *d, struct slice header, struct slice payload)
{
	struct driver_child *c = driver_child_of(d);
	struct buf text = { 0 };
	enum source_batch_verdict verdict = source_batch_add(&c->batch, header, payload);
	if (verdict != BATCH_OVERSIZE) return verdict == BATCH_ADDED;
	if (source_oversize_print(&text, d->definition, header, d->msg_bytes_max))
		driver_missed(d, 1, "%s", buf_str(&text));
	else
		c->has_oversize = !driver_fail(d, "%s", buf_str(&text));
	buf_deinit(&text);
	return true;
}

bool driver_must_wait_for(struct driver *d, struct slice header, size_t payload_bytes, struct buf *why)
{
	buf_clear(why);
	if (header.n + payload_bytes > d->msg_bytes_max &&
		source_oversize_print(why, d->definition, header, d->msg_bytes_max))
		buf_clear(why);
	return why->n > 0;
}

void driver_set_position(struct driver *d, struct slice position)
{
	struct driver_child *c = driver_child_of(d);
	ASSERT(position.n <= FLOW_POSITION_BYTES_MAX);
	buf_clear(&c->position);
	buf_append_slice(&c->position, position);
	c->has_moved = true;
}

bool driver_wait(struct driver *d, int fd, int ms)
{
	struct pollfd both[] = { { .fd = fd, .events = POLLIN },
		{ .fd = driver_child_of(d)->calls_fd, .events = POLLIN } };
	return poll(both, COUNT_OF(both), ms) > 0 && both[0].revents != 0;
}

/* ---- addresses ---- */

/* Returns the body of CONNECTOR_ADDRESSES. */
static struct buf driver_ask_for_addresses(struct driver_child *c, const char *host, uint16_t port)
{
	struct buf request = { 0 };
	buf_append_le32(&request, port);
	buf_append_str(&request, host);
	child_lock(&c->resolve_mutex);
	worker_child_write(c->worker, CONNECTOR_RESOLVE, buf_slice(&request));
	child_lock(&c->mutex);
	while (!c->has_addresses) (void)pthread_cond_wait(&c->answered, &c->mutex);
	struct buf answer = c->addresses;
	c->has_addresses = false;
	child_unlock(&c->mutex);
	child_unlock(&c->resolve_mutex);
	buf_deinit(&request);
	return answer;
}

unsigned driver_resolve(struct driver *d, const char *host, uint16_t port, struct io_addr out[NET_ADDRS_MAX])
{
	unsigned count = 0;
	if (!*host || strlen(host) > HOST_BYTES_MAX) return driver_fail(d, "the name of a host is empty or too long");
	struct buf answer = driver_ask_for_addresses(driver_child_of(d), host, port);
	struct slice left = buf_slice(&answer), why, address;
	bool is_valid = frame_take_text(&left, &why);
	ASSERT(is_valid);
	for (; count < NET_ADDRS_MAX && frame_take_text(&left, &address); count++) {
		out[count] = (struct io_addr) { .port = port };
		(void)snprintf(out[count].host, sizeof out[count].host, "%.*s", SLICE_FMT(address));
	}
	if (count == 0) driver_fail(d, "%.*s", SLICE_FMT(why));
	buf_deinit(&answer);
	return count;
}

bool driver_may_connect(struct driver *d, const struct sockaddr *address)
{
	struct io_addr allowed[NET_ADDRS_MAX];
	char host[sizeof allowed[0].host];
	socklen_t bytes = address->sa_family == AF_INET6 ? sizeof(struct sockaddr_in6) : sizeof(struct sockaddr_in);
	if ((address->sa_family != AF_INET && address->sa_family != AF_INET6) ||
		getnameinfo(address, bytes, host, sizeof host, NULL, 0, NI_NUMERICHOST) != 0)
		return driver_fail(d, "the library has chosen an address that is not of the Internet protocol");
	return driver_resolve(d, host, 1, allowed) > 0; /* the operator's list has no ports */
}

/* Returns 0 or an errno. */
static int socket_connect_within(int fd, const struct addrinfo *to, int ms)
{
	int code = 0, flags = fcntl(fd, F_GETFL);
	socklen_t bytes = sizeof code;
	if (fcntl(fd, F_SETFL, flags | O_NONBLOCK) != 0) return errno;
	if (connect(fd, to->ai_addr, to->ai_addrlen) != 0 && errno != EINPROGRESS) return errno;
	if (poll(&(struct pollfd) { .fd = fd, .events = POLLOUT }, 1, ms) <= 0) return ETIMEDOUT;
	if (getsockopt(fd, SOL_SOCKET, SO_ERROR, &code, &bytes) != 0 || fcntl(fd, F_SETFL, flags) != 0) return errno;
	(void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int) { 1 }, sizeof(int));
	return code;
}

int driver_connect(struct driver *d, const char *host, uint16_t port)
{
	const struct addrinfo hints = { .ai_flags = AI_NUMERICHOST | AI_NUMERICSERV, .ai_socktype = SOCK_STREAM };
	struct io_addr allowed[NET_ADDRS_MAX];
	unsigned count = driver_resolve(d, host, port, allowed);
	char service[8];
	int code = EINVAL;
	(void)snprintf(service, sizeof service, "%u", port);
	for (unsigned i = 0; i < count; i++) {
		struct addrinfo *to;
		if (getaddrinfo(allowed[i].host, service, &hints, &to) != 0) continue;
		int fd = socket(to->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
		code = fd < 0 ? errno : socket_connect_within(fd, to, DRIVER_CONNECT_S * 1000);
		freeaddrinfo(to);
		if (code == 0) return fd;
		if (fd >= 0) (void)close(fd);
	}
	if (count) driver_fail(d, "%s, port %u: %s", host, port, strerror(code));
	return -1;
}

/* ---- libraries ---- */

bool driver_load(struct driver *d, const struct driver_library *library, void *functions)
{
	void *handle = dlopen(library->file, RTLD_NOW | RTLD_LOCAL);
	if (!handle)
		return driver_fail(d, "this node lacks the library %s: install the package %s (%s)", library->file,
			library->package, dlerror());
	for (size_t i = 0; i < library->count; i++) {
		void *address = dlsym(handle, library->symbols[i].name);
		if (!address)
			return driver_fail(d, "the library %s has no function %s: install a newer package %s",
				library->file, library->symbols[i].name, library->package);
		memcpy((char *)functions + library->symbols[i].offset, &address, sizeof address);
	}
	return true;
}
