/* SPDX-License-Identifier: Apache-2.0 */
/* update_check — what update_check.c and gather.c share. */
#ifndef THEBES_UPDATE_CHECK_H
#define THEBES_UPDATE_CHECK_H

#include "thebes/api_cluster.h"

/* Like api_gather, but each leader reports its verdict on the configuration `update` instead of a StreamInfo. */
void api_gather_verdicts(struct api_request *r, struct slice names, struct slice update,
	void (*done)(struct api_request *r, const struct gathered *g));
/* Appends that verdict to an open JSON object. */
void update_verdict_print(struct buf *b, const struct station *s, struct slice update);

#endif
