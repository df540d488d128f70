thebes_module(membership SOURCES upgrade.c level_end.c put_back.c membership.c joining.c birth.c rows.c steer.c place.c report.c
	release.c survey.c survey_answer.c remaining.c remove.c recover.c leave.c space.c other_history.c former_rows.c set_aside.c plan/tags.c plan/choose.c plan/moves.c plan/voters.c
	balance/auto_replicas.c balance/load.c balance/profiles.c balance/records.c balance/holds.c balance/rounds.c balance/drain.c balance/status.c balance/voters.c
	DEPS base io diag conf log routes raft peer relay stream catalogue station PRIVATE_DEPS PkgConfig::JANSSON)
