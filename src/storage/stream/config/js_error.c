/* SPDX-License-Identifier: Apache-2.0 */
/* The errors of the JetStream API: a table from js_error.def. Some texts have one argument. */
#include "thebes/create_only.h"
#include "thebes/js_error.h"

#include <stdarg.h>
#include <stdio.h>

static const struct {
	unsigned code, http;
	const char *text;
} errors[] = {
	[JS_OK] = { 0, 200, "" },
#define JS_ERROR(name, code_, http_, text_) [JS_##name] = { code_, http_, text_ },
#include "thebes/js_error.def"
#undef JS_ERROR
};

static void js_error_vset(struct js_error *e, enum js_error_id id, const char *arg_fmt, va_list ap) printf_like(3, 0);
static void js_error_vset(struct js_error *e, enum js_error_id id, const char *arg_fmt, va_list ap)
{
	ASSERT(id > JS_OK && id < JS_ERROR_COUNT);
	const char *text = errors[id].text, *open = strchr(text, '{'), *close = open ? strchr(open, '}') : NULL;
	char arg[320] = "";
	if (arg_fmt) (void)vsnprintf(arg, sizeof arg, arg_fmt, ap);
	e->id = id;
	e->cause = CAUSE_NONE;
	e->field = e->right = nullptr;
	if (open && close) {
		(void)snprintf(e->text, sizeof e->text, "%.*s%s%s", (int)(open - text), text, arg, close + 1);
	} else if (arg_fmt) {
		(void)snprintf(e->text, sizeof e->text, "%s: %s", text, arg);
	} else {
		(void)snprintf(e->text, sizeof e->text, "%s", text);
	}
}

bool js_error_set(struct js_error *e, enum js_error_id id, const char *arg_fmt, ...)
{
	va_list ap;
	va_start(ap, arg_fmt);
	js_error_vset(e, id, arg_fmt, ap);
	va_end(ap);
	return false;
}

bool js_error_set_cause(struct js_error *e, enum js_error_id id, enum js_cause cause, const char *arg_fmt, ...)
{
	va_list ap;
	va_start(ap, arg_fmt);
	js_error_vset(e, id, arg_fmt, ap);
	va_end(ap);
	e->cause = cause;
	return false;
}

bool js_error_set_field(struct js_error *e, enum js_error_id id, const char *field, const char *arg_fmt, ...)
{
	va_list ap;
	va_start(ap, arg_fmt);
	js_error_vset(e, id, arg_fmt, ap);
	va_end(ap);
	e->field = field;
	return false;
}

static void js_error_copy_name(char to[static JS_ERROR_NAME_BYTES], struct slice name)
{
	name = slice_first(name, JS_ERROR_NAME_BYTES - 1);
	for (size_t i = 0; i < name.n; i++) to[i] = (char)(name.p[i] == '#' ? '.' : name.p[i]);
	to[name.n] = '\0';
}

void js_error_add_right(struct js_error *e, const char *right, struct slice station, struct slice group)
{
	e->right = right;
	js_error_copy_name(e->station, station);
	js_error_copy_name(e->group, group);
}

const char *js_error_reason(const struct js_error *e)
{
	const char *format = errors[e->id].text;
	const size_t lead = strcspn(format, "{");
	const bool has_lead = lead > 1 && format[lead] && format[lead - 2] == ':';
	return has_lead && strncmp(e->text, format, lead) == 0 ? e->text + lead : e->text;
}

bool js_error_set_exists(struct js_error *e, const char *noun, struct slice name)
{
	*e = (struct js_error) { .id = JS_OBJECT_REVISION, .cause = CAUSE_EXISTS };
	(void)snprintf(e->text, sizeof e->text, "the %s %.*s exists already", noun, SLICE_FMT(name));
	return false;
}

unsigned js_error_code(enum js_error_id id)
{
	ASSERT((unsigned)id < JS_ERROR_COUNT);
	return errors[id].code;
}

unsigned js_error_http(enum js_error_id id)
{
	ASSERT((unsigned)id < JS_ERROR_COUNT);
	return errors[id].http;
}
