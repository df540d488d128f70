/* SPDX-License-Identifier: Apache-2.0 */
/* A file of its own, so that simulations can replace it: they open a store thousands of times. */
#include "thebes/cipher_text.h"

uint32_t cipher_rounds_for_new_keys(void) { return CIPHER_ROUNDS; }
