if(CONFIG_EDGE_AGENT)
  set(agent ${CMAKE_CURRENT_LIST_DIR}/../..)
  zephyr_include_directories(${agent} ${CMAKE_CURRENT_LIST_DIR})
  zephyr_compile_definitions(EDGE_GROUP=${CONFIG_EDGE_AGENT_GROUP})
  zephyr_library()
  zephyr_library_sources(
    port.c server.c ${agent}/agent.c ${agent}/answers.c ${agent}/buffers.c ${agent}/controls.c ${agent}/reports.c
    ${agent}/cbor.c ${agent}/key.c ${agent}/hmac.c ${agent}/interrupts.c)
endif()
