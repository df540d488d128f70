/* SPDX-License-Identifier: Apache-2.0 */
/* Requests to both sides of a move, and its error messages. */
#include "move/move.h"

enum { STALL_TIMEOUT_FACTOR = 6 };

bool move_fail(const struct move *m, const char *fmt, ...)
{
	struct buf why = { 0 };
	va_list ap;
	va_start(ap, fmt);
	buf_vprintf(&why, fmt, ap);
	va_end(ap);
	if (m->name)
		(void)cli_fail(
			m->o, "the move of %s has stopped: %s. Repeat the command to continue", m->name, buf_str(&why));
	else
		(void)cli_fail(m->o, "%s", buf_str(&why));
	buf_deinit(&why);
	return false;
}

json_t *move_request(struct move *m, const char *api, json_t *body, unsigned tolerated, const char *subject_fmt, ...)
{
	struct buf subject = { 0 };
	va_list ap;
	buf_printf(&subject, "%s.", api);
	va_start(ap, subject_fmt);
	buf_vprintf(&subject, subject_fmt, ap);
	va_end(ap);
	struct options patient = *m->o;
	/* Its answers wait behind the messages that the mirrors copy. */
	if (api == m->old_api && m->has_old_answered) patient.timeout_ns = move_stall_timeout_ns(m);
	json_t *reply = api_try(m->conn, &patient, body, &m->failure, "%s", buf_str(&subject));
	if (!reply && m->failure.code == API_NO_REPLY && api == m->old_api)
		(void)move_fail(
			m, "%s does not answer: check --origin-domain, and `thebes leaf ls`", buf_str(&subject));
	else if (!reply && m->failure.code != tolerated)
		(void)move_fail(m, "%s: %s", buf_str(&subject), m->failure.text);
	m->has_old_answered |= reply && api == m->old_api;
	buf_deinit(&subject);
	return reply;
}

bool move_succeeded(json_t *reply)
{
	bool is_reply = reply != NULL;
	json_decref(reply);
	return is_reply;
}

bool move_read(struct move *m)
{
	json_decref(m->old);
	m->old = move_request(m, m->old_api, NULL, 0, "STREAM.INFO.%s", m->name);
	return m->old && move_read_here(m);
}

bool move_read_here(struct move *m)
{
	json_decref(m->here);
	m->here = move_request(m, MOVE_API_HERE, NULL, API_STREAM_NOT_FOUND, "STREAM.INFO.%s", m->name);
	return m->here || m->failure.code == API_STREAM_NOT_FOUND;
}

uint64_t move_stall_timeout_ns(const struct move *m)
{
	return STALL_TIMEOUT_FACTOR * u64_min(m->o->timeout_ns, SECONDS(3600));
}

bool move_retains(const struct move *m, const char *retention)
{
	return json_field_is(m->config, "retention", retention);
}
