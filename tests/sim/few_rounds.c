/* SPDX-License-Identifier: Apache-2.0 */
/* Replaces src/base/cipher/rounds.c. More than one round, so that a reader which ignores the recorded number fails. */
#include "thebes/cipher_text.h"

uint32_t cipher_rounds_for_new_keys(void) { return 3; }
