# Mirrors src/: one folder or file per module.
foreach(module base schema io diag conf wire net log auth router local cluster raft stream consumer backup station station_requests catalogue task client api http node cli)
	if(EXISTS ${CMAKE_CURRENT_SOURCE_DIR}/${module}/CMakeLists.txt)
		add_subdirectory(${module})
	endif()
endforeach()
