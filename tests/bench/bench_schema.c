/* SPDX-License-Identifier: Apache-2.0 */
/* Measures the CPU time of JSON Schema and Avro: documents per second, and the longest times of hostile input.
 * usage: bench_schema [HOSTILE_CASES] */
#include <inttypes.h>
#include <stdio.h>
#include <time.h>

#include "unit/base/schema/hostile.h"

static const char order[] =
	"{\"id\":\"ord-20240501-000123\",\"customer\":{\"name\":\"Ada Lovelace\",\"email\":\"ada@example.com\"},"
	"\"status\":\"paid\",\"items\":[{\"sku\":\"A-100\",\"count\":2,\"price\":19.99},{\"sku\":\"B-220\",\"count\":1,"
	"\"price\":5.5}],\"total\":45.48,\"gift\":false,\"note\":\"leave at the entrance door\"}";

static const char json_schema[] =
	"{\"type\":\"object\",\"required\":[\"id\",\"customer\",\"status\",\"items\",\"total\"],"
	"\"additionalProperties\":false,\"properties\":{\"id\":{\"type\":\"string\",\"pattern\":\"^ord-[0-9]{8}-[0-9]+$"
	"\"},"
	"\"customer\":{\"type\":\"object\",\"required\":[\"name\"],\"properties\":{\"name\":{\"type\":\"string\","
	"\"minLength\":1},\"email\":{\"type\":\"string\",\"maxLength\":200}}},\"status\":{\"enum\":[\"new\",\"paid\"]},"
	"\"items\":{\"type\":\"array\",\"minItems\":1,\"items\":{\"$ref\":\"#/$defs/item\"}},"
	"\"total\":{\"type\":\"number\",\"minimum\":0},\"gift\":{\"type\":\"boolean\"},\"note\":{\"type\":\"string\"}},"
	"\"$defs\":{\"item\":{\"type\":\"object\",\"required\":[\"sku\",\"count\",\"price\"],\"properties\":{"
	"\"sku\":{\"type\":\"string\"},\"count\":{\"type\":\"integer\",\"minimum\":1},"
	"\"price\":{\"type\":\"number\",\"exclusiveMinimum\":0}}}}}";

static const char avro_schema[] =
	"{\"type\":\"record\",\"name\":\"Order\",\"fields\":[{\"name\":\"id\",\"type\":\"string\"},"
	"{\"name\":\"customer\",\"type\":{\"type\":\"map\",\"values\":\"string\"}},"
	"{\"name\":\"status\",\"type\":{\"type\":\"enum\",\"name\":\"Status\",\"symbols\":[\"new\",\"paid\"]}},"
	"{\"name\":\"items\",\"type\":{\"type\":\"array\",\"items\":{\"type\":\"record\",\"name\":\"Item\",\"fields\":["
	"{\"name\":\"sku\",\"type\":\"string\"},{\"name\":\"count\",\"type\":\"int\"},"
	"{\"name\":\"price\",\"type\":\"double\"}]}}},{\"name\":\"total\",\"type\":\"double\"},"
	"{\"name\":\"gift\",\"type\":\"boolean\"},{\"name\":\"note\",\"type\":[\"null\",\"string\"]}]}";

static double cpu_ms(void)
{
	struct timespec now;
	clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
	return (double)now.tv_sec * 1e3 + (double)now.tv_nsec / 1e6;
}

static void measure_rate(enum schema_type type, const char *text, struct schema_scratch *scratch)
{
	enum { COUNT = 500000 };
	struct schema_error error;
	struct schema *schema = schema_compile(type, slice_of_str(text), SLICE_NULL, &error);
	ASSERT(schema);
	struct slice document = slice_of_str(order);
	double start = cpu_ms();
	for (int i = 0; i < COUNT; i++)
		ASSERT(schema_validate(schema, scratch, document, SCHEMA_BUDGET_LOOP, &error) == SCHEMA_VALID);
	double ns = (cpu_ms() - start) * 1e6 / (double)COUNT;
	printf("%s: %.0f documents of %zu B per CPU second; %.0f ns and %" PRIu64 " units each\n",
		schema_type_name(type), 1e9 / ns, document.n, ns, schema_work_used(scratch));
	schema_free(schema);
}

struct longest {
	double compile_ms, loop_ms, worker_ms, compare_ms;
	unsigned repeated;
};

/* Raises *longest to the time since `start`. */
static void longest_record(double *longest, double start)
{
	double ms = cpu_ms() - start;
	if (ms > *longest) *longest = ms;
}

static void measure_case(
	const struct hostile_case *hostile, bool is_compared, struct schema_scratch *scratch, struct longest *longest)
{
	struct schema_error error;
	struct slice document = buf_slice(&hostile->document);
	double start = cpu_ms();
	struct schema *schema = schema_compile(hostile->type, buf_slice(&hostile->schema), SLICE_NULL, &error);
	longest_record(&longest->compile_ms, start);
	if (!schema) return;
	start = cpu_ms();
	enum schema_result result = schema_validate(schema, scratch, document, SCHEMA_BUDGET_LOOP, &error);
	longest_record(&longest->loop_ms, start);
	if (result == SCHEMA_OUT_OF_BUDGET && longest->repeated++ < 8) {
		start = cpu_ms();
		result = schema_validate(schema, scratch, document, SCHEMA_BUDGET_WORKER, &error);
		longest_record(&longest->worker_ms, start);
	}
	ASSERT(result != SCHEMA_VALID || !hostile->is_never_valid);
	struct schema *next =
		is_compared ? schema_compile(hostile->type, buf_slice(&hostile->next_version), SLICE_NULL, &error)
			    : NULL;
	start = cpu_ms();
	if (next && !schema_is_compatible(schema, next, &error)) ASSERT(error.reason[0]);
	longest_record(&longest->compare_ms, start);
	schema_free(next);
	schema_free(schema);
}

int main(int argc, char **argv)
{
	uint64_t count = 10000;
	if (argc > 1 && slice_to_u64(slice_of_str(argv[1]), &count) != OK) return 2;
	struct schema_scratch *scratch = schema_scratch_new();
	measure_rate(SCHEMA_JSON, json_schema, scratch);
	measure_rate(SCHEMA_AVRO, avro_schema, scratch);
	printf("%-16s %10s %10s %10s %10s   (longest, ms)\n", "hostile family", "compile", "loop", "worker", "compare");
	struct hostile_case hostile = { 0 };
	for (size_t family = 0; family < hostile_family_count() && family < count; family++) {
		struct longest longest = { 0 };
		for (uint64_t seed = family; seed < count; seed += hostile_family_count()) {
			hostile_case_make(&hostile, seed, 17);
			measure_case(&hostile, seed < 300, scratch, &longest);
		}
		printf("%-16s %10.1f %10.2f %10.0f %10.0f\n", hostile.family, longest.compile_ms, longest.loop_ms,
			longest.worker_ms, longest.compare_ms);
	}
	hostile_case_deinit(&hostile);
	schema_scratch_free(scratch);
	return 0;
}
