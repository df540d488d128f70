/* SPDX-License-Identifier: Apache-2.0 */
/* A function as the step of a flow. Each batch runs with the version that is active when it begins. */
#include <jansson.h>
#include <stdlib.h>

#include "function_internal.h"

struct step {
	struct flow_port *port; /* borrowed */
	struct function_job job;
	uint64_t revision; /* of the function when job.code was loaded */
	char *inputs;      /* owned; may be NULL */
};

static struct step *step_of(struct function_job *job) { return CONTAINER_OF(job, struct step, job); }

static void step_on_output(struct function_job *job, size_t index, const struct flow_msg *output)
{
	flow_step_output(step_of(job)->port, index, output);
}

static void step_on_failure(struct function_job *job, size_t index, struct slice reason)
{
	flow_port_fail(step_of(job)->port, index, reason);
}

static void step_on_print(struct function_job *job, struct slice text)
{
	while (text.n > 0) {
		ptrdiff_t end = slice_find(text, '\n');
		struct slice line = end < 0 ? text : slice_first(text, (size_t)end);
		if (line.n > 0) flow_port_log(step_of(job)->port, line);
		text = slice_from(text, line.n + 1);
	}
}

static void step_on_end(struct function_job *job, enum function_end how, const char *why)
{
	struct flow_port *port = step_of(job)->port;
	port->trouble = FLOW_TROUBLE_FUNCTION;
	if (how == FUNCTION_DONE)
		flow_port_done_until(port, job->done_count);
	else
		flow_port_wait(port, "function %.*s cannot run: %s", SLICE_FMT(port->name), why);
}

static bool step_check(const struct flow_port *port, struct js_error *e)
{
	const struct functions *all = port->context;
	struct buf source_name = { 0 };
	struct slice name;
	uint64_t version;
	if (!function_reference_parse(port->name, &name, &version))
		return js_error_set(e, JS_FUNCTION_INVALID, "a flow names its function as NAME or NAME@VERSION");
	if (!object_find(all->parts.catalogue, SLICE(FUNCTION_KIND), port->account, name))
		return js_error_set(e, JS_FUNCTION_NOT_FOUND, "function %.*s", SLICE_FMT(name));
	if (version) function_source_name_print(&source_name, name, version);
	bool exists = !version || object_find(all->parts.catalogue, SLICE(FUNCTION_SOURCE_KIND), port->account,
					  buf_slice(&source_name));
	buf_deinit(&source_name);
	if (!exists)
		return js_error_set(e, JS_FUNCTION_NOT_FOUND, "version %llu of function %.*s",
			(unsigned long long)version, SLICE_FMT(name));
	if (port->is_being_saved && !functions_are_usable(all, e)) return false;
	return port->bucket.n == 0 || bucket_check(port->client, port->bucket, JS_FUNCTION_INVALID, e);
}

static void step_open(struct flow_port *port)
{
	static const struct function_job_ops ops = { step_on_output, step_on_failure, step_on_print, step_on_end };
	struct step *s = port->state = NEW(struct step);
	s->port = port;
	s->inputs = port->inputs ? json_dumps(port->inputs, JSON_COMPACT) : NULL;
	s->job = (struct function_job) { .ops = &ops,
		.flow = port->flow_revision ? port->flow : SLICE_NULL,
		.flow_revision = port->flow_revision,
		.inputs = slice_of_str(s->inputs),
		.bucket = port->bucket,
		.client = port->client,
		.hides_source = true };
}

static void step_close(struct flow_port *port)
{
	struct step *s = port->state;
	function_job_cancel(&s->job);
	function_code_unref(s->job.code);
	free(s->inputs);
	mem_free(s);
	port->state = NULL;
}

static bool step_load_code(struct step *s, const struct catalogue *catalogue, struct js_error *e)
{
	struct slice name;
	uint64_t version;
	if (!function_reference_parse(s->port->name, &name, &version)) return step_check(s->port, e);
	const struct object *function = object_find(catalogue, SLICE(FUNCTION_KIND), s->port->account, name);
	if (s->job.code && function && function->revision == s->revision) return true;
	function_code_unref(s->job.code);
	s->job.code = function_code_load(catalogue, s->port->account, name, version, e);
	s->revision = function ? function->revision : 0;
	return s->job.code != NULL;
}

static void step_run(struct flow_port *port, const struct flow_msg *msgs, size_t count)
{
	struct functions *all = port->context;
	struct step *s = port->state;
	struct js_error e = { 0 };
	ASSERT(count > 0);
	s->job.msgs = msgs;
	s->job.count = count;
	s->job.msg_bytes_max = flow_port_payload_bytes_max(port);
	if (!step_load_code(s, all->parts.catalogue, &e) || !function_job_start(all, &s->job, &e))
		step_on_end(&s->job, FUNCTION_BLOCKED, e.text);
}

const struct flow_step_ops function_step = { { step_check, step_open, step_close }, step_run };
