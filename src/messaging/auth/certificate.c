/* SPDX-License-Identifier: Apache-2.0 */
/* certificate — selects a user by the names in a client's certificate. Tools print the attributes of a
 * subject in different orders, so a subject matches a user name with the same attributes in any order.
 * "dn" is the distinguished name, the form of a certificate's subject. */
#include <stdlib.h>

#include "auth_internal.h"
#include "thebes/auth_certificate.h"

enum { DN_ATTRIBUTES_MAX = 64 };

/* Returns the byte that the escape at the start of *rest stands for, behind its backslash. 0: invalid. */
static uint8_t dn_read_escape(struct slice *rest)
{
	if (rest->n == 0) return 0;
	int high = hex_digit_value(rest->p[0]), low = rest->n > 1 ? hex_digit_value(rest->p[1]) : -1;
	bool is_hex = high >= 0 && low >= 0;
	uint8_t byte = (uint8_t)(is_hex ? high << 4 | low : rest->p[0]);
	*rest = slice_from(*rest, is_hex ? 2 : 1);
	return byte;
}

/* Appends "TYPE=". */
static bool dn_read_type(struct buf *out, struct slice *rest)
{
	size_t start = out->n;
	while (rest->n) {
		uint8_t c = rest->p[0];
		*rest = slice_from(*rest, 1);
		if (c == ',' || c == '+' || c == '\\' || c == '\0') return false;
		if (c != ' ') buf_append_byte(out, c >= 'a' && c <= 'z' ? (uint8_t)(c - 'a' + 'A') : c);
		if (c == '=') return out->n > start + 1;
	}
	return false;
}

/* Appends the value and a NUL. Stops in front of the next separator. */
static bool dn_read_value(struct buf *out, struct slice *rest)
{
	while (rest->n && rest->p[0] == ' ') *rest = slice_from(*rest, 1);
	size_t end = out->n; /* without unescaped spaces at the end */
	while (rest->n && rest->p[0] != ',' && rest->p[0] != '+') {
		uint8_t written = rest->p[0];
		*rest = slice_from(*rest, 1);
		uint8_t byte = written == '\\' ? dn_read_escape(rest) : written;
		if (byte == '\0') return false;
		buf_append_byte(out, byte);
		if (written != ' ') end = out->n;
	}
	out->n = end;
	buf_append_byte(out, '\0');
	return true;
}

/* Removes the first of several texts that each end with a NUL, and returns it without the NUL. */
static struct slice names_pop(struct slice *names)
{
	ptrdiff_t end = slice_find(*names, '\0');
	ASSERT(end >= 0);
	struct slice name = slice_first(*names, (size_t)end);
	*names = slice_from(*names, name.n + 1);
	return name;
}

static int dn_attribute_cmp(const void *a, const void *b)
{
	return slice_cmp(*(const struct slice *)a, *(const struct slice *)b);
}

/* Returns the number of attributes that it appended, or 0 for an invalid subject. */
static size_t dn_read(struct buf *attributes, struct slice rest)
{
	for (size_t count = 1; count <= DN_ATTRIBUTES_MAX; count++) {
		if (!dn_read_type(attributes, &rest) || !dn_read_value(attributes, &rest)) return 0;
		if (rest.n == 0) return count;
		rest = slice_from(rest, 1);
	}
	return 0;
}

bool certificate_subject_key(struct buf *key, struct slice subject)
{
	struct buf attributes = { 0 };
	struct slice sorted[DN_ATTRIBUTES_MAX];
	size_t count = dn_read(&attributes, subject);
	struct slice rest = buf_slice(&attributes);
	for (size_t i = 0; i < count; i++) sorted[i] = names_pop(&rest);
	qsort(sorted, count, sizeof *sorted, dn_attribute_cmp);
	for (size_t i = 0; i < count; i++) buf_append(key, sorted[i].p, sorted[i].n + 1);
	buf_deinit(&attributes);
	return count > 0;
}

bool certificate_names_user(struct slice names, struct slice user)
{
	struct slice name = SLICE_NULL;
	while (names.n) {
		name = names_pop(&names);
		if (name.n && slice_eq(name, user)) return true;
	}
	struct buf has = { 0 }, wanted = { 0 };
	bool is_same = certificate_subject_key(&has, name) && certificate_subject_key(&wanted, user) &&
		       slice_eq(buf_slice(&has), buf_slice(&wanted));
	buf_deinit(&has);
	buf_deinit(&wanted);
	return is_same;
}

const struct auth_user *certificate_user(const struct auth_policy *p, struct slice names)
{
	const struct auth_user *user = NULL;
	struct slice name = SLICE_NULL;
	while (names.n) {
		name = names_pop(&names);
		user = policy_user(p, name);
		if (user) return user;
	}
	struct buf key = { 0 };
	if (certificate_subject_key(&key, name)) user = map_get(&p->subjects, buf_slice(&key));
	buf_deinit(&key);
	return user && !user->is_subject_ambiguous ? user : NULL;
}
