/* SPDX-License-Identifier: Apache-2.0 */
/* Go prints a time with at most nine decimals and no trailing zeros, and with Z for the offset 0. */
#include "thebes/declared_time.h"

#include <jansson.h>
#include <stdio.h>

#include "thebes/js_json.h"

struct declared_time declared_time_of(const json_t *value)
{
	constexpr size_t SECONDS_END = sizeof "2006-01-02T15:04:05" - 1;
	constexpr size_t FRACTION_BYTES_MAX = sizeof ".999999999" - 1;
	struct declared_time t = {};
	const char *text = json_string_value(value);
	if (!text) return t;
	ASSERT(strlen(text) > SECONDS_END);

	const char *fraction = text + SECONDS_END, *zone = fraction + strspn(fraction, ".0123456789");
	size_t fraction_bytes = size_min((size_t)(zone - fraction), FRACTION_BYTES_MAX);
	while (fraction_bytes > 0 && strchr(".0", fraction[fraction_bytes - 1])) fraction_bytes--;
	if (strcmp(zone + 1, "00:00") == 0) zone = "Z";

	const int bytes = snprintf(t.text, sizeof t.text, "%.*s%s", (int)(SECONDS_END + fraction_bytes), text, zone);
	ASSERT(bytes > 0 && (size_t)bytes < sizeof t.text);
	return t;
}

void declared_time_print(struct buf *b, const struct declared_time *t, int64_t ns)
{
	if (t->text[0])
		buf_printf(b, "\"%s\"", t->text);
	else
		js_json_time_print(b, ns);
}
