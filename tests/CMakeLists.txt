# One folder per kind of test.
add_subdirectory(sim)
add_subdirectory(bench)
if(THEBES_TESTS)
	foreach(kind unit wire fuzz reference)
		add_subdirectory(${kind})
	endforeach()
endif()
