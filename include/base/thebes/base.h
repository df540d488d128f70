/* SPDX-License-Identifier: Apache-2.0 */
/* base — errors, assertions, memory, byte strings and containers, used by all modules. Nothing here is specific to a
 * broker. */
#ifndef THEBES_BASE_H
#define THEBES_BASE_H

#include "thebes/base/assert.h"
#include "thebes/base/err.h"
#include "thebes/base/mem.h"
#include "thebes/base/slice.h"
#include "thebes/base/array.h"
#include "thebes/base/list.h"
#include "thebes/base/heap.h"
#include "thebes/base/map.h"
#include "thebes/base/crc.h"
#include "thebes/base/units.h"
#include "thebes/base/text.h"
#include "thebes/base/utf8.h"

#endif
