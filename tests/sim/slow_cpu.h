/* SPDX-License-Identifier: Apache-2.0 */
/* slow_cpu — simulated code takes no time. With this, the precise clock advances by a millisecond at each reading. */
#ifndef THEBES_TESTS_SIM_SLOW_CPU_H
#define THEBES_TESTS_SIM_SLOW_CPU_H

#include "thebes/io_impl.h"

struct slow_cpu {
	struct io_ops ops;
	const struct io_ops *real; /* borrowed */
	uint64_t spent_ns;
};

static inline uint64_t slow_cpu_now(struct io *io)
{
	struct slow_cpu *cpu = CONTAINER_OF((struct io_ops *)(uintptr_t)io->ops, struct slow_cpu, ops);
	cpu->spent_ns += MILLIS(1);
	return cpu->real->now_ns(io) + cpu->spent_ns;
}

static inline void slow_cpu_begin(struct slow_cpu *cpu, struct io *io)
{
	*cpu = (struct slow_cpu) { .ops = *io->ops, .real = io->ops };
	cpu->ops.now_precise_ns = slow_cpu_now;
	io->ops = &cpu->ops;
}

static inline void slow_cpu_end(const struct slow_cpu *cpu, struct io *io) { io->ops = cpu->real; }

#endif
