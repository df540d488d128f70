thebes_module(membership SOURCES upgrade.c membership.c birth.c rows.c steer.c place.c report.c
	release.c survey.c survey_answer.c remove.c recover.c leave.c space.c
	DEPS base io diag conf log cluster raft peer relay stream catalogue station)
