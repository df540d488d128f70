/* SPDX-License-Identifier: Apache-2.0 */
/* The pid file and the ports file, by which other programs find the server. */
#include "node_internal.h"

enum err node_read_file(void *arg, const char *path, struct buf *out)
{
	struct io_file *f;
	enum err e = io_file_open(arg, path, IO_OPEN_READ, &f);
	if (e != OK) return e;
	uint64_t at = 0;
	size_t got = 0;
	do {
		enum { PIECE = 16 * 1024 };
		uint8_t *to = buf_reserve(out, PIECE);
		e = io_file_read(f, at, to, PIECE, &got);
		if (e == OK) out->n += got;
		at += got;
	} while (e == OK && got > 0);
	io_file_close(f);
	return e;
}

void node_file_write(struct io *io, struct node_file *file)
{
	struct io_file *f;
	if (file->path.n == 0) return;
	file->error = io_file_open(
		io, buf_str(&file->path), IO_OPEN_WRITE | IO_OPEN_CREATE | IO_OPEN_TRUNCATE | IO_OPEN_SHARED, &f);
	if (file->error != OK) return;
	struct slice text = buf_slice(&file->text);
	file->error = io_file_write(f, 0, &text, 1);
	io_file_close(f);
}

enum err node_file_end(struct node *n, struct node_file *file)
{
	enum err e = file->error;
	if (e != OK) diag_line(&n->diag, DIAG_ERROR, "Could not write %s: %s", buf_str(&file->path), err_text(e));
	buf_deinit(&file->path);
	buf_deinit(&file->text);
	*file = (struct node_file) { .error = OK };
	return e;
}

void files_make_pid(const struct node *n, struct node_file *file)
{
	if (!n->conf.pid_file) return;
	buf_append_str(&file->path, n->conf.pid_file);
	buf_printf(&file->text, "%d", n->host->pid); /* no newline: some readers treat every byte as a digit */
}

enum err files_write_pid(struct node *n)
{
	struct node_file file = { .error = OK };
	files_make_pid(n, &file);
	node_file_write(n->io, &file);
	return node_file_end(n, &file);
}

/* Prints one address of each kind that can be used on this machine: a wildcard address cannot be connected to. */
static void ports_print_url(struct buf *text, const char *scheme, const struct io_addr *addr)
{
	bool is_any = strcmp(addr->host, "0.0.0.0") == 0 || strcmp(addr->host, "::") == 0;
	buf_printf(text, "\"%s://", scheme);
	node_addr_print(text, is_any ? "127.0.0.1" : addr->host, addr->port);
	buf_append_byte(text, '"');
}

static void ports_print(struct buf *text, const char *kind, const char *scheme, const struct io_addr *addr)
{
	buf_printf(text, "\"%s\":[", kind);
	ports_print_url(text, scheme, addr);
	buf_append_byte(text, ']');
}

static void ports_print_monitoring(struct buf *text, const struct http *h)
{
	buf_append_str(text, "\"monitoring\":[");
	ports_print_url(text, h->tls ? "https" : "http", &h->addr);
	if (listener_is_open(&h->plain_listener)) {
		buf_append_byte(text, ',');
		ports_print_url(text, "http", &h->plain_addr);
	}
	buf_append_byte(text, ']');
}

void files_make_ports(struct node *n, struct node_file *file)
{
	struct io_addr addr;
	if (!n->conf.ports_file_dir) return;
	listener_addr(&n->listener, &addr);
	buf_append_byte(&file->text, '{');
	ports_print(&file->text, "nats", n->conf.tls.is_on && !n->conf.allow_non_tls ? "tls" : "nats", &addr);
	if (listener_is_open(&n->monitor.http.listener)) {
		buf_append_byte(&file->text, ',');
		ports_print_monitoring(&file->text, &n->monitor.http);
	}
	if (listener_is_open(&n->websocket.http.listener)) {
		buf_append_byte(&file->text, ',');
		ports_print(&file->text, "websocket", n->websocket.http.tls ? "wss" : "ws", &n->websocket.http.addr);
	}
	if (mqtt_address(n->mqtt, &addr)) {
		buf_append_byte(&file->text, ',');
		ports_print(&file->text, "mqtt", n->conf.mqtt.tls.is_on ? "mqtts" : "mqtt", &addr);
	}
	if (n->monitor.web) {
		buf_append_byte(&file->text, ',');
		ports_print(&file->text, "web", n->monitor.web->tls ? "https" : "http", &n->monitor.web->addr);
	}
	const struct http *memphis = memphis_port(n->memphis);
	if (memphis) {
		buf_append_byte(&file->text, ',');
		ports_print(&file->text, "memphis", memphis->tls ? "https" : "http", &memphis->addr);
	}
	if (listener_is_open(&n->cluster.listener)) {
		buf_append_byte(&file->text, ',');
		listener_addr(&n->cluster.listener, &addr);
		ports_print(&file->text, "cluster", "nats", &addr);
	}
	if (gateways_addr(n->gateways)) {
		buf_append_byte(&file->text, ',');
		ports_print(
			&file->text, "gateway", n->conf.gateway.tls.is_on ? "tls" : "nats", gateways_addr(n->gateways));
	}
	if (leafs_addr(n->leafs)) {
		buf_append_byte(&file->text, ',');
		ports_print(&file->text, "leafnode", n->conf.leaf.tls.is_on ? "tls" : "nats", leafs_addr(n->leafs));
	}
	buf_append_byte(&file->text, '}');
	buf_printf(&file->path, "%s/%s_%d.ports", n->conf.ports_file_dir,
		n->host->program ? n->host->program : "nats-server", n->host->pid);
	n->ports_file = mem_strdup(buf_str(&file->path));
}

enum err files_write_ports(struct node *n)
{
	struct node_file file = { .error = OK };
	files_make_ports(n, &file);
	node_file_write(n->io, &file);
	return node_file_end(n, &file);
}

void files_remove_ports(struct node *n)
{
	if (!n->ports_file) return;
	enum err e = io_path_unlink(n->io, n->ports_file);
	if (e != OK && e != ERR_NOT_FOUND)
		diag_line(&n->diag, DIAG_WARN, "Could not remove %s: %s", n->ports_file, err_text(e));
	mem_free(n->ports_file);
	n->ports_file = NULL;
}
