/* SPDX-License-Identifier: Apache-2.0 */
/* conf_ocsp — reads the settings of OCSP stapling, and passes the mode to the tls maps that it applies to. */
#include "conf_table.h"

void conf_read_ocsp_mode(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	static const char *const names[] = { [CONF_OCSP_NEVER] = "never",
		[CONF_OCSP_AUTO] = "auto",
		[CONF_OCSP_MUST] = "must",
		[CONF_OCSP_ALWAYS] = "always" };
	for (size_t i = 0; m->value->kind == CONF_KIND_STRING && i < COUNT_OF(names); i++) {
		if (!slice_eq_nocase(slice_of_str(m->value->text), slice_of_str(names[i]))) continue;
		((struct conf *)base)->ocsp.mode = (enum conf_ocsp_mode)i;
		return;
	}
	conf_expected(r, m, row->expects);
}

void conf_read_ocsp(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	struct conf *c = base;
	bool is_switch = m->value->kind == CONF_KIND_BOOL;
	c->ocsp.mode = is_switch && !m->value->boolean ? CONF_OCSP_NEVER : CONF_OCSP_AUTO;
	if (m->value->kind == CONF_KIND_MAP)
		conf_read_map(r, row->block, m->value, base);
	else if (!is_switch)
		conf_expected(r, m, row->expects);
}

static void ocsp_warn_unstapled(struct conf_read *r, struct conf_place at, const char *title)
{
	if (r->conf->ocsp.mode == CONF_OCSP_NEVER || !at.file) return;
	conf_warn(r->report, at,
		"%s: ocsp does not apply to it. No status is stapled, and a revoked certificate of the other side is "
		"accepted",
		title);
}

void conf_check_ocsp(struct conf_read *r)
{
	struct conf *c = r->conf;
	struct conf_tls *const stapled[] = { &c->tls, &c->websocket.tls, &c->cluster.tls, &c->mqtt.tls,
		&c->gateway.tls };
	for (size_t i = 0; i < COUNT_OF(stapled); i++) {
		stapled[i]->ocsp = c->ocsp.mode;
		stapled[i]->ocsp_skew_ns = c->ocsp.skew_ns;
	}
	ocsp_warn_unstapled(r, conf_place_of(r, SECTION_LEAFNODES, "tls"), "leafnodes.tls");
	for (size_t i = 0; i < c->ocsp.urls.count; i++) {
		struct slice url = slice_of_str(c->ocsp.urls.at[i]);
		if (!slice_has_prefix(url, SLICE("http://")) && !slice_has_prefix(url, SLICE("https://")))
			conf_error(r->report, conf_place_of(r, SECTION_OCSP, "url"),
				"ocsp.url: expected a URL that begins with http:// or https://");
	}
}
