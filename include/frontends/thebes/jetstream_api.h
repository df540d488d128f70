/* SPDX-License-Identifier: Apache-2.0 */
/* jetstream_api — receives the requests to $JS.API and the acks, and handles those that JetStream defines.
 *
 *   router ──$JS.API.…──> api_deliver ─> row ─> handler ─> catalogue / stream / consumers ─…done─> answer
 *   router ──$JS.ACK.…──> api_deliver_ack ─> consumers_ack */
#ifndef THEBES_JETSTREAM_API_H
#define THEBES_JETSTREAM_API_H

#include "thebes/api.h"

void api_init(struct api *a, struct io *io, struct diag *diag, struct stations *stations, struct catalogue *catalogue);
/* Makes the API that of a cluster. Call it after api_init. */
void api_join(struct api *a, struct membership *membership);
/* Subscribes the account to the API and ack subjects. If JetStream is not enabled for it, requests are answered with
 * 10039. If the account is open already, only is_enabled changes. The system account gets only the requests of
 * operators. */
void api_open_account(struct api *a, struct account *account, bool is_enabled);
/* Unsubscribes all accounts. Requests in progress end without an answer when their modules complete them. */
void api_close(struct api *a);
void api_deinit(struct api *a);
struct api_counts {
	uint64_t total, errors; /* requests that were answered */
};
/* Returns true if the account has JetStream. */
bool api_counts(const struct api *a, const struct account *account, struct api_counts *out);
/* Appends the state of a stream as a JSON object. */
void api_state_print(struct buf *b, struct stream *s, bool with_consumers);
uint64_t api_account_count(const struct api *a); /* accounts with JetStream enabled */
/* Deletes the streams that an earlier leader of the catalogue has not finished to restore. */
void api_delete_unfinished_restores(struct api *a);
/* Ends the pulls and backups, and suspends the push consumers, whose owners have lost the right to them. Call it after
 * each change of users. */
void api_check_owners(struct api *a);
/* Ends the pulls of a connection (NULL: of all) that wait at a dispatcher, like consumers_end_pulls. */
void api_end_pulls(struct api *a, const struct sink *from);
/* Answers requests whose stream is ready now. Call it at the end of the turn, before stations_turn_end. */
void api_turn_end(struct api *a);

#endif
