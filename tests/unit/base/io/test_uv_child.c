/* SPDX-License-Identifier: Apache-2.0 */
/* Real child processes. The loop never runs, as if it were busy with one long turn. */
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include "check.h"
#include "thebes/io_uv.h"

enum { CHILD_COUNT = 2 };

static uint64_t measure(void *arg, int pid) { return pid ? *(_Atomic(uint64_t) *)arg : 300 * MIB; }

static void on_exit_fail(void *owner, struct io_exit how)
{
	(void)owner;
	fail_msg("a child has ended with code %d, signal %d", how.code, how.signal);
}

/* `change` is WSTOPPED or WCONTINUED. */
static void children_await(const struct io_spawned *children, int change)
{
	for (size_t i = 0; i < CHILD_COUNT; i++) {
		siginfo_t info;
		assert_int_equal(waitid(P_PID, (id_t)children[i].pid, &info, change), 0);
		assert_int_equal(info.si_code, change == WSTOPPED ? CLD_STOPPED : CLD_CONTINUED);
	}
}

static void children_are_suspended_while_the_limit_is_exceeded(void **state)
{
	struct io *io;
	struct io_spawned children[CHILD_COUNT] = { 0 };
	_Atomic(uint64_t) child_bytes = 90 * MIB;
	struct io_memory_limit limit = { .bytes = 480 * MIB, .measure = measure, .arg = &child_bytes };
	(void)state;
	assert_int_equal(io_uv_new(&io), OK);
	io_children_limit(io, &limit);
	for (size_t i = 0; i < CHILD_COUNT; i++)
		assert_int_equal(
			io_spawn(io, (const char *[]) { "test", "child", NULL }, on_exit_fail, NULL, &children[i]), OK);

	child_bytes = 91 * MIB;
	children_await(children, WSTOPPED);
	child_bytes = 90 * MIB;
	children_await(children, WCONTINUED);

	limit.bytes -= MIB;
	io_children_limit(io, &limit);
	children_await(children, WSTOPPED);

	/* Suspended children can be killed: io_uv_free waits for them. */
	for (size_t i = 0; i < CHILD_COUNT; i++) {
		io_child_close(children[i].child);
		io_stream_close(children[i].socket);
		io_stream_close(children[i].output);
	}
	io_uv_free(io);
	for (size_t i = 0; i < CHILD_COUNT; i++) assert_int_equal(kill(children[i].pid, 0), -1);
}

int main(int argc, char **argv)
{
	char byte;
	if (argc == 2 && strcmp(argv[1], "child") == 0) _exit(read(IO_CHILD_SOCKET_FD, &byte, 1) != 0);

	const struct CMUnitTest tests[] = { cmocka_unit_test(children_are_suspended_while_the_limit_is_exceeded) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
