/* SPDX-License-Identifier: Apache-2.0 */
/* The programs in runners/, which the interpreters get on their standard input. */
#include "function_internal.h"

static const uint8_t python_runner[] = {
#embed "runners/runner.py"
};
static const uint8_t javascript_runner[] = {
#embed "runners/runner.cjs"
};

const struct slice function_runners[FUNCTION_LANGUAGE_COUNT] = {
	[FUNCTION_PYTHON] = { python_runner, sizeof python_runner },
	[FUNCTION_JAVASCRIPT] = { javascript_runner, sizeof javascript_runner },
};
