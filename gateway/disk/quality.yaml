# Features of the state files, and the tests that prove them.
# docs/development/quality-sheets.md describes the fields.
protocol: "small files in the state directory, replaced atomically"
stack: {status: done, how: "custom; see gateway/disk/state_file.py"}

failed writes:
  owners handle a full disk, a read-only disk, a damaged file and a newer version: {status: done, proof: [tests/disk/test_state_owners.py::test_an_owner_survives_its_disk]}
  a failed append or deletion of the unread OPC UA history is retried: {status: done, proof: [tests/disk/test_failed_updates.py]}
  a certificate and its key survive a power cut between their two renames: {status: done, proof: [tests/api/test_certificates.py]}
  the fleet service retries creating its directories: {status: todo, kind: defect, why: "health reports that the service is not running"}
  health names unsaved data losses and last uses of tokens: {status: done, proof: [tests/disk/test_state_owners.py, tests/disk/test_failed_updates.py]}
  the triggers of records are retried every second: {status: todo, kind: defect, why: "the file is deleted, and the record reports the failure until its next change is saved"}
  informational files are retried: {status: todo, kind: defect, why: "a failure is only logged for the console's cached settings, a restore's result, a rejected OPC UA certificate, and the reason for a rollback during the start"}
  a FHIR destination starts for the first time on a failed disk: {status: exempt, why: "with an unsaved identity, a server could store a resent document twice"}
  an alarm that is raised just before a crash always ends at receivers: {status: done, how: "through the list of active alarms", proof: [tests/features/alarms/test_receivers.py::test_the_list_ends_a_system_alarm_of_which_the_gateway_has_no_record]}

a start on a failed disk:
  its configured and system alarms end at receivers after the repair: {status: done, proof: [tests/runtime/test_failed_disk_alarms.py::test_alarms_of_a_read_only_run_end_once_their_conditions_are_known_to_be_over]}
  its lost connections end once the devices respond: {status: done, proof: [tests/runtime/test_failed_disk_alarms.py::test_a_lost_connection_of_a_read_only_run_ends_once_the_device_responds]}
  its data loss ends at receivers only with an acknowledgement: {status: done, proof: [tests/runtime/test_failed_disk_alarms.py::test_a_loss_of_a_read_only_run_ends_only_with_an_audited_acknowledgement]}
  the gateway lists that loss after the repair:
    status: exempt
    risk: lost
    when: "With `on_failure: live_only`, values that are lost on a failed disk are listed only until the gateway stops, unless the state directory is writable by then. Receivers that got the alarm `data lost` keep it until it is acknowledged."
    remedy: "Read the list of losses before you stop the gateway for the repair, or search its log."
    why: "no byte on the disk differs from a gateway that was switched off for that time"
    proof: [tests/runtime/test_failed_disk_losses.py]
  no value stays good on a full disk, as at run time: {status: done, proof: [tests/runtime/test_failed_disk.py::test_no_value_stays_good_on_a_full_disk]}
  the alarms of its recipients end, and a pair's system alarms: {status: done, proof: [tests/runtime/test_failed_disk_alarms.py::test_a_failing_recipient_of_a_read_only_run_ends_with_its_next_notification, tests/features/redundancy/test_pair_failed_disk.py::test_system_alarms_end_after_the_repair_unless_the_partner_has_them]}
  all its other alarms end too: {status: done, how: "through the list of active alarms", proof: [tests/features/alarms/test_receivers.py::test_the_list_ends_a_system_alarm_of_which_the_gateway_has_no_record]}
  its first records wait for the receiver: {status: done, proof: [tests/runtime/test_failed_disk_alarms.py::test_records_of_a_read_only_start_wait_for_the_first_connection]}
  alarms wait for a receiver that reconnects: {status: done, proof: [tests/runtime/test_failed_disk_alarms.py::test_alarms_outlast_a_lost_uplink_without_a_disk]}
  so do those of a pair, and those in flight when the connection breaks: {status: done, proof: [tests/features/redundancy/test_pair_failed_disk.py::test_alarms_wait_for_the_broker, tests/runtime/test_failed_disk_alarms.py::test_an_alarm_in_flight_is_sent_again_without_a_disk, tests/pipeline/flow/test_outbox_live_only.py::test_unstored_alarms_are_sent_until_they_are_confirmed]}
  totals show after the repair that they were set back: {status: done, proof: [tests/runtime/test_failed_disk.py::test_totals_that_were_set_back_are_uncertain_until_an_operator_accepts_them]}
  so they do if both disks of a pair failed, or only the journal could record the failure: {status: done, proof: [tests/features/redundancy/test_pair_failed_disk.py::test_totals_that_no_gateway_could_save_are_uncertain_until_they_are_accepted, tests/runtime/test_failed_disk.py::test_a_failure_after_an_orderly_stop_is_known_if_any_file_can_record_it]}
  so they do if the only disk failed after an orderly stop:
    status: exempt
    risk: wrong
    when: "With `live_only`, if the only disk fails between an orderly stop and the next start, that run leaves no trace. After the repair, totals continue from the stop as good, without what that run published as `uncertain`."
    remedy: "For billing, use a counter that the device keeps."
    why: "no byte on the disk differs from a gateway that was switched off for that time"
  commands connect although the state directory could not be created: {status: done, proof: [tests/system/test_start_on_failed_disk.py::test_commands_connect_although_the_state_directory_cannot_be_created]}
  the container starts on a read-only volume with live_only: {status: done, proof: [tests/cli/container/test_entry_point.py::test_live_only_starts_on_a_read_only_volume]}
  receivers of single changes also end with the right alarms:
    status: exempt
    risk: wrong
    when: "After a crash on a slow or full disk, a run on a failed disk, or the replacement of a disk or gateway, a receiver that follows only alarm changes can keep showing a device fault or system alarm that has ended. If the clock was also wrong, an alarm's `sequence` can go back."
    remedy: "Let the receiver use the list on `alarms: active_topic`, which needs MQTT. Otherwise compare its alarms with the console."
  a pair announces a failed start, and Sparkplug carries the cause of a stop: {status: done, proof: [tests/features/redundancy/test_pair_failed_disk.py::test_a_failed_start_is_published_without_changing_the_status_of_the_pair, tests/runtime/test_failed_disk_sparkplug.py::test_the_cause_precedes_the_death_of_the_node]}
  Sparkplug announces a failed start, and so does a pair with one client id or a fixed status topic: {status: exempt, why: "NDEATH may contain only bdSeq, and an NBIRTH would show the node as online; a pair's gateway would displace its partner's session or status"}
  document sources listen although their store is absent or unreadable: {status: todo, kind: defect, why: "senders get no connection, and keep their documents"}

next start:
  an unreadable key or password is named, and stops only its connection: {status: done, proof: [tests/system/test_unreadable_files.py, tests/pipeline/plan/test_stopped_connections.py, tests/cli/test_check_as_root.py]}
  an unusable lookup table is named, and its documents wait: {status: done, proof: [tests/system/documents/test_edits_end_to_end.py, tests/features/documents/delivery/test_edited_delivery.py]}
  resending compares edited identifiers while a lookup table is unusable: {status: todo, kind: defect, why: "as after any failed edit, documents are compared by their unedited identifiers, and merges that are indexed meanwhile keep only those"}
  state in memory is reported: {status: done, proof: [tests/system/test_state_in_memory.py, tests/disk/test_mounts.py]}
  a container's state in the host's memory is reported: {status: exempt, why: "a container cannot see the file system below its own layer"}
  check sees the unit's sandbox: {status: exempt, why: "it reads as the service's user, so it accepts a readable file under /home or /tmp, which the unit hides; a reload rejects that file, and a start names it"}

damage:
  lost totals are uncertain, with a warning: {status: done, proof: [tests/runtime/test_failed_disk.py::test_lost_totals_are_uncertain_until_an_operator_accepts_them]}
  a lost alarm list is a warning for the whole run: {status: done, proof: [tests/runtime/test_failed_disk_alarms.py::test_a_lost_alarm_list_is_a_warning_until_the_next_start]}
  a lost Sparkplug bdSeq and a truncated file of MQTT message ids are logged: {status: done, proof: [tests/disk/test_state_owners.py]}
  is reported for each ID of an MQTT duplicate: {status: done, proof: [tests/drivers/mqtt/test_mqtt_gateway_format.py::test_damage_to_any_byte_of_the_ids_is_reported_and_marks_older_messages]}
  the configuration editor opens despite a damaged draft, key or record of a rollback: {status: done, proof: [tests/api/management/editor/test_configuration.py::test_the_editor_opens_despite_a_damaged_file]}
  the headline ends with the acknowledgement of a loss: {status: done, proof: [tests/pipeline/status/test_one_judgement.py]}
