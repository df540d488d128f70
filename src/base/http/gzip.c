/* SPDX-License-Identifier: Apache-2.0 */
#include "thebes/http_gzip.h"

#define ZLIB_CONST
#include <zlib.h>

#include "http_internal.h"

enum { GZIP_WINDOW_BITS = MAX_WBITS + 16 }; /* 16 selects the header of gzip */
enum { GZIP_MEMORY_LEVEL = 8, GZIP_PIECE_BYTES = 4096 };

struct http_gzip {
	z_stream stream;
	bool has_ended;
};

bool http_accepts_gzip(const struct http_exchange *x)
{
	struct buf codings = { 0 };
	bool accepts =
		http_header_join(x, "Accept-Encoding", &codings) && http_list_has(buf_slice(&codings), SLICE("gzip"));
	buf_deinit(&codings);
	return accepts;
}

struct http_gzip *http_gzip_new(struct http_exchange *x)
{
	http_reply_header(x, "Vary", SLICE("Accept-Encoding"));
	if (!http_accepts_gzip(x)) return NULL;
	struct http_gzip *g = NEW(struct http_gzip);
	if (deflateInit2(&g->stream, Z_BEST_SPEED, Z_DEFLATED, GZIP_WINDOW_BITS, GZIP_MEMORY_LEVEL,
		    Z_DEFAULT_STRATEGY) != Z_OK) {
		mem_free(g);
		return NULL;
	}
	http_reply_header(x, "Content-Encoding", SLICE("gzip"));
	return g;
}

void http_gzip_free(struct http_gzip *g)
{
	if (!g) return;
	(void)deflateEnd(&g->stream);
	mem_free(g);
}

void http_gzip_append(struct http_gzip *g, struct buf *to, struct slice part, bool is_last)
{
	ASSERT(part.n <= UINT32_MAX && (!g->has_ended || part.n == 0));
	if (g->has_ended) return;
	uint8_t piece[GZIP_PIECE_BYTES];
	g->stream.next_in = part.p;
	g->stream.avail_in = (uInt)part.n;
	do {
		g->stream.next_out = piece;
		g->stream.avail_out = sizeof piece;
		int result = deflate(&g->stream, is_last ? Z_FINISH : Z_NO_FLUSH);
		ASSERT(result != Z_STREAM_ERROR);
		buf_append(to, piece, sizeof piece - g->stream.avail_out);
	} while (g->stream.avail_out == 0);
	g->stream.next_out = NULL;
	g->has_ended = is_last;
}
